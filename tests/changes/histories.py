"""A table's change events in JSON with schemas."""

import json
from base64 import b64encode
from collections import Counter
from decimal import Decimal

from odradek.records.record import Header
from odradek.streams.testing.driver import TopicRecord
from odradek.values.scalars import decimal_to_bytes, scale_of

INT, BIGINT, TEXT = ({"type": one, "optional": True} for one in ("int32", "int64", "string"))
NUMERIC = {
    "type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "optional": True,
    "fields": [{"field": "scale", "type": "int32"}, {"field": "value", "type": "bytes"}],
}  # fmt: skip
SOURCE = {
    "field": "source",
    "type": "struct",
    "name": "io.debezium.connector.postgresql.Source",
    "fields": [BIGINT | {"field": "lsn"}, TEXT | {"field": "snapshot"}],
}


def decimal(scale):
    return {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": str(scale)}, "optional": True}


def _encoded(schema, value):
    if not isinstance(value, Decimal):
        return value
    scale = scale_of(value) if schema is NUMERIC else int(schema["parameters"]["scale"])
    digits = b64encode(decimal_to_bytes(value, scale)).decode()
    return {"scale": scale, "value": digits} if schema is NUMERIC else digits


class History:
    """Change `columns` and `key` to migrate the table."""

    def __init__(self, **columns):
        self.columns, self.key, self.step_ms = {"id": INT, **columns}, ["id"], 1
        self._records, self._lsn, self._time_ms = [], 0, 0
        self._ends = Counter()

    def _struct(self, names):
        return {"type": "struct", "optional": True, "fields": [self.columns[one] | {"field": one} for one in names]}

    def write(self, *values, op="u", partition=0, is_repair=False, snapshot_lsn=None):
        self._lsn, self._time_ms = self._lsn + 1, self._time_ms + self.step_ms
        row = {name: _encoded(schema, one) for (name, schema), one in zip(self.columns.items(), values, strict=False)}
        fields = [*(self._struct(self.columns) | {"field": one} for one in ("before", "after")), SOURCE, TEXT | {"field": "op"}]
        event = {"before": None, "after": row if op == "u" else None, "source": {"lsn": self._lsn}, "op": op}
        if snapshot_lsn:
            event |= {"op": "r", "source": {"lsn": snapshot_lsn, "snapshot": "true"}}
        key = json.dumps({"schema": self._struct(self.key), "payload": {one: row[one] for one in self.key}}).encode() if row else None
        value = json.dumps({"schema": {"type": "struct", "fields": fields}, "payload": event}).encode()
        headers = [Header("__odradek.repair", b"delete")] * is_repair
        self._ends[partition] += 1
        self._records.append(TopicRecord("t", partition, self._ends[partition] - 1, self._time_ms, key, value, headers))
        return self

    def take(self):
        taken, self._records = self._records, []
        return taken
