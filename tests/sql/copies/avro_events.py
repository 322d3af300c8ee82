"""Writes the Avro change events of a database source's table."""

import io
import json

import fastavro

from odradek.client import ConsumerRecord
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema


def named(kind, name):
    return {"type": kind, "connect.name": f"io.debezium.{name}"}


def record_type(name, fields, **attributes):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in fields.items()], **attributes}


class Events:
    """`columns` has the Avro type of each column."""

    def __init__(self, registry, topic, columns, key=("id",), database="postgresql"):
        position = {"lsn": ["null", "long"]} if database == "postgresql" else {"file": "string", "pos": "long"}
        attributes = {"connect.name": f"io.debezium.connector.{database}.Source"}
        source = record_type("Source", {"db": "string", "snapshot": ["string", "null"], **position}, **attributes)
        fields = {"before": ["null", record_type("Value", columns)], "after": ["null", "Value"], "source": source, "op": "string"}
        schemas = {"key": record_type("Key", {name: columns[name] for name in key}), "value": record_type("Envelope", fields)}
        self.topic, self.value_schema = topic, json.dumps(schemas["value"])
        self._writers = {
            part: (registry.register(f"{topic}-{part}", Schema(json.dumps(schema), SchemaType.AVRO)), fastavro.parse_schema(schema))
            for part, schema in schemas.items()
        }

    def _encoded(self, part, value):
        schema_id, schema = self._writers[part]
        data = io.BytesIO()
        fastavro.schemaless_writer(data, schema, value)
        return schema_id.to_bytes(5) + data.getvalue()

    def record(self, row, operation="u", *, offset=0, time_ms=0, partition=0, position=1, snapshot="false", headers=()):
        """Without an operation, it is a tombstone."""
        source = {"db": "shop", "snapshot": snapshot, "lsn": position, "file": "log.07" if position else "", "pos": position or 0}
        event = {"before": row if operation in ("u", "d") else None, "after": None if operation == "d" else row}
        value = operation and self._encoded("value", event | {"source": source, "op": operation})
        return ConsumerRecord(self.topic, partition, offset, time_ms, self._encoded("key", row), value, headers)
