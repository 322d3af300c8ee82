"""The schema registry of a case."""

import datetime
import json
from decimal import Decimal

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema, SchemaReference
from odradek.sql.language.formats.generated_schemas import generated_schema
from odradek.sql.language.types.sql_types import Field, StructType

EPOCH = datetime.date(1970, 1, 1)
_TYPES = {"AVRO": SchemaType.AVRO, "JSON": SchemaType.JSON, "JSON_SR": SchemaType.JSON, "PROTOBUF": SchemaType.PROTOBUF}


def _schema(format_name, node, references=()):
    kind = _TYPES[format_name.upper()]
    return Schema(node if kind is SchemaType.PROTOBUF else json.dumps(node, default=float), kind, tuple(references))


def register(engine, topic):
    """Register the schemas of an entry of `topics`."""
    for part in ("key", "value"):
        node, format_name = topic.get(f"{part}Schema"), topic.get(f"{part}Format")
        if node is None or (format_name or "").upper() not in _TYPES:
            continue
        references = topic.get(f"{part}SchemaReferences", [])
        for each in references:
            engine.registry.register(each["name"], _schema(each["format"], each["schema"]))
        schema = _schema(format_name, node, (SchemaReference(each["name"], each["name"], 1) for each in references))
        engine.registry.register(f"{topic['name']}-{part}", schema, topic.get(f"{part}SchemaId"))


def by_id(engine, schema_id):
    schema = engine.registry.schema(schema_id)
    return schema, engine.registry.referenced(schema)


def latest(engine, subject):
    schema_id = engine.registry.latest(subject).id
    return schema_id, *by_id(engine, schema_id)


def latest_schema(engine, subject):
    """Return a subject's schema as a case states it."""
    if (found := engine.registry.latest(subject)) is None:
        return None
    return found.schema.text if found.schema.schema_type is SchemaType.PROTOBUF else json.loads(found.schema.text, parse_float=Decimal)


def of_columns(codec):
    """PROTOBUF_NOSR has no registered schema, so it is derived from the columns."""
    return generated_schema(codec.spec, StructType(tuple(Field(column.name, column.type) for column in codec.columns))), {}
