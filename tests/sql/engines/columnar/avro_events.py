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


def encoded(schema_id, schema, value):
    data = io.BytesIO()
    fastavro.schemaless_writer(data, schema, value)
    return schema_id.to_bytes(5) + data.getvalue()


def registered(registry, subject, schema):
    return registry.register(subject, Schema(json.dumps(schema), SchemaType.AVRO)), fastavro.parse_schema(schema)


class Transactions:
    def __init__(self, registry, topic):
        counted = record_type("Collection", {"data_collection": "string", "event_count": "long"})
        fields = {"status": "string", "id": "string", "data_collections": ["null", {"type": "array", "items": counted}]}
        self.topic, self._writer = topic, registered(registry, f"{topic}-value", record_type("Boundary", fields))

    def record(self, transaction_id, counts=None):
        """A BEGIN record, or an END record with the number of events by collection."""
        listed = counts and [{"data_collection": name, "event_count": count} for name, count in counts.items()]
        value = encoded(*self._writer, {"status": "END" if counts else "BEGIN", "id": transaction_id, "data_collections": listed})
        return ConsumerRecord(self.topic, 0, 0, 0, transaction_id.encode(), value)


class Events:
    """`columns` has the Avro type of each column."""

    def __init__(self, registry, topic, columns, key=("id",), database="postgresql"):
        position = {"lsn": ["null", "long"]} if database == "postgresql" else {"file": "string", "pos": "long"}
        attributes = {"connect.name": f"io.debezium.connector.{database}.Source"}
        source = record_type("Source", {"db": "string", "snapshot": ["string", "null"], **position}, **attributes)
        fields = {"before": ["null", record_type("Value", columns)], "after": ["null", "Value"], "source": source, "op": "string"}
        fields["transaction"] = ["null", record_type("Block", {"id": "string", "total_order": "long"})]
        schemas = {"key": record_type("Key", {name: columns[name] for name in key}), "value": record_type("Envelope", fields)}
        self.topic, self.value_schema = topic, json.dumps(schemas["value"])
        self._writers = {part: registered(registry, f"{topic}-{part}", schema) for part, schema in schemas.items()}

    def _encoded(self, part, value):
        return encoded(*self._writers[part], value)

    def record(self, row, operation="u", *, offset=0, time_ms=0, partition=0, position=1, snapshot="false", headers=(), transaction=None):
        """Without an operation, it is a tombstone. `transaction` is an id and the event's order."""
        source = {"db": "shop", "snapshot": snapshot, "lsn": position, "file": "log.07" if position else "", "pos": position or 0}
        event = {"before": row if operation in ("u", "d") else None, "after": None if operation == "d" else row}
        event["transaction"] = transaction and dict(zip(("id", "total_order"), transaction, strict=True))
        value = operation and self._encoded("value", event | {"source": source, "op": operation})
        return ConsumerRecord(self.topic, partition, offset, time_ms, self._encoded("key", row), value, headers)
