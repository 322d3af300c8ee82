"""Records a topic's change events before retention or compaction removes them, and decodes them without our converters."""

import io
import json
from base64 import b64encode
from datetime import timedelta
from typing import NamedTuple

import fastavro

from tests.connect.copies.columns import EPOCH, comparable, unscaled

UNCHANGED = b"__debezium_unavailable_value"
PLACEHOLDERS = (UNCHANGED, UNCHANGED.decode(), b64encode(UNCHANGED).decode(), list(UNCHANGED))
MICROSECONDS = {"io.debezium.time.Timestamp": 1_000, "io.debezium.time.MicroTimestamp": 1}


class Event(NamedTuple):
    time_ns: int
    operation: str
    key: frozenset
    row: dict | None


def _column_schemas(envelope):
    """The schemas of the row's columns, from a Connect or an Avro schema."""

    def required(schema):
        return next(one for one in schema if one != "null") if isinstance(schema, list) else schema

    before = envelope["fields"][0]
    if "field" in before:
        return {one["field"]: one for one in before["fields"]}
    return {one["name"]: required(one["type"]) for one in required(before["type"])["fields"]}


def _exact(value, schema):
    """Decode the values whose encoding depends on the column's precision."""
    name = isinstance(schema, dict) and schema.get("connect.name", schema.get("name"))
    if name in MICROSECONDS and isinstance(value, int):
        return EPOCH + timedelta(microseconds=value * MICROSECONDS[name])
    if name == "org.apache.kafka.connect.data.Decimal" and isinstance(value, str):
        return unscaled(value, schema["parameters"]["scale"])
    return value


def _identity(key):
    return frozenset((name, comparable(one)) for name, one in (key or {}).items())


class Recorder:
    def __init__(self, services, topic):
        self._services, self._topic, self._offsets, self._schemas = services, topic, {}, {}
        self.events = []

    def records(self, offsets=None):
        """The partitions and records that the topic has now, from the start or from `offsets`."""
        return self._services.read(self._topic, offsets or {})

    def catch_up(self):
        records = self.records(self._offsets)
        self._offsets |= {partition: one.offset + 1 for partition, one in records}
        self.events += sorted((self._event(one) for _, one in records if one.value), key=lambda event: event.time_ns)

    def rows(self):
        """The table that the events describe."""
        rows = {}
        for event in self.events:
            if event.operation == "t":
                rows.clear()
            earlier = rows.get(event.key) or {}
            rows[event.key] = event.row and {
                name: earlier.get(name, one) if one in PLACEHOLDERS else one for name, one in event.row.items()
            }
        return [row for row in rows.values() if row]

    def remaining_rows(self):
        """The table that a new reader of the topic finds."""
        records = sorted((one for _, one in self.records()), key=lambda one: one.timestamp)
        rows = {_identity(self._decode(one.key)[1]): one.value and self._event(one).row for one in records}
        return [row for row in rows.values() if row]

    def has_one_key_type(self):
        """`remaining_rows` cannot tell a row under its former key, such as 7, from the same row under '7'."""
        records = sorted((record for _, record in self.records()), key=lambda record: record.timestamp)
        values = {record.key: record.value for record in records}
        keys = [self._decode(key)[1] for key, value in values.items() if key and value]
        return len({tuple(map(type, key.values())) for key in keys if key}) <= 1

    def _event(self, record):
        (_, key), (schema, value) = self._decode(record.key), self._decode(record.value)
        columns = _column_schemas(schema)
        row = value["after"] and {name: _exact(one, columns[name]) for name, one in value["after"].items()}
        return Event(value["ts_ns"], value["op"], _identity(key), row)

    def _decode(self, data):
        if not data or data[0]:
            document = json.loads(data or "{}")
            return document.get("schema"), document.get("payload")
        if (schema_id := int.from_bytes(data[1:5])) not in self._schemas:
            schema = json.loads(self._services.request("registry", f"/schemas/ids/{schema_id}").json()["schema"])
            self._schemas[schema_id] = schema, fastavro.parse_schema(schema)
        schema, parsed = self._schemas[schema_id]
        return schema, fastavro.schemaless_reader(io.BytesIO(data[5:]), parsed)
