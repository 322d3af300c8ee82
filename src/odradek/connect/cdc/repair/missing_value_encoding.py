"""Converts between the value that a database gave to older rows and its `MissingValue`, as events and the Avro converter would."""

from __future__ import annotations

import io
import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from odradek.changes.missing_values import MissingValue
from odradek.connect.cdc.common.envelope import ChangeEvents, OddRow
from odradek.connect.cdc.repair.added_columns import Constant
from odradek.connect.converters.avro_schemas import avro_of, change_for_writing, map_rule
from odradek.connect.converters.registry_converter import connect_decoder
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import replace_schema
from odradek.connect.data.value_types import read_rule
from odradek.connect.plugin.errors import ConnectError
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import open_codec
from odradek.serde.registered_schema import Schema


def constants_of(builder: ChangeEvents, logged: Mapping[str, Any]) -> dict[str, Constant]:
    """`logged` has values as the log has them, by lower-case name. The result omits those that cannot be published."""
    constants = {}
    for name, value in logged.items():
        columns = [column for column in builder.field_names if column.lower() == name]
        if len(columns) == 1:
            # A later migration may have given the column any other type.
            with suppress(ConnectError, DataError, ValueError, TypeError, AttributeError, ArithmeticError):
                constants[columns[0]] = _constant(builder, columns[0], value)
    return constants


def _constant(builder: ChangeEvents, column: str, logged: Any) -> Constant:
    # Only a source with a catalog needs this library.
    import fastavro

    field = builder.field_names[column]
    record = builder.record("r", None, [logged if name == column else None for name in builder.positions], {}, 0)
    row = record.value["after"]
    if isinstance(row, OddRow):
        raise ValueError("a fill reports the odd value")
    value = row[field]
    if value is None:
        return Constant(field, "", ascii(value))
    schema = replace_schema(builder.schema.by_name["after"].by_name[field], default=None, is_optional=True)
    change, avro_schema, output = change_for_writing(schema), avro_of(schema), io.BytesIO()
    fastavro.schemaless_writer(output, avro_schema, value if change is None else change(value))
    return Constant(field, MissingValue(json.dumps(avro_schema), output.getvalue()).text, ascii(value))


def decoded_constant(missing_value: str) -> Any:
    if not missing_value:
        return None
    missing = MissingValue.parse(missing_value)
    codec = open_codec(Schema(missing.schema, SchemaType.AVRO), {})
    return connect_decoder(codec, None, lambda type_: map_rule(type_) or read_rule(type_))(missing.data)[0]
