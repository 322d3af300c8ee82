"""Writes the Python module with which PySpark reads a relation: its settings and columns, followed by the code of `spark_reader.py.txt`.

The module keeps the latest record of each key before it decodes any. A checkpoint thus has only bytes, and stays valid after a
migration. Every text of a user is a Python literal, and reaches Spark as a name in its API or as a quoted name in a type.
"""

from __future__ import annotations

import inspect
import json
from collections import Counter
from collections.abc import Iterator, Mapping
from importlib.resources import files
from itertools import count
from typing import Any, Final

from odradek.changes.record_layout import Encoding, LayoutColumn, RecordLayout
from odradek.changes.rows import RowType
from odradek.cli.sql.definition.access import ClusterAccess, placeholders
from odradek.cli.sql.definition.avro_meanings import field_meanings
from odradek.cli.sql.definition.columns import PRECISION, notes, scale_of, stored_type, unreadable, unused_name

_SIMPLE_TYPES: Final = {"boolean": "BOOLEAN", "bytes": "BINARY", "date": "DATE", "timestamp": "TIMESTAMP_NTZ", "timestamptz": "TIMESTAMP"}
# Separates the parts of the reader's code. The first is for every format.
_SECTION: Final = "\n# FORMAT "


def spark_definition(layout: RecordLayout, access: ClusterAccess) -> str:
    """Raises CommandFailed."""
    _check_case(layout)
    names = [column.name for column in layout.columns]
    settings: dict[str, object] = {"TOPIC": layout.topic, "KAFKA": access.kafka}
    if layout.avro_schema:
        settings["REGISTRY"] = {name: value for name, value in access.registry._asdict().items() if value}
    variables = placeholders(repr(settings))
    settings |= {"KEY": unused_name("_key", names), "DELETED": unused_name("_deleted", names)}
    settings["COLUMNS"] = {column.name: _column_entry(column) for column in layout.columns}
    if layout.avro_schema:
        settings["HAS_EVENTS"] = layout.has_events
        settings["REQUIRED_FIELDS"] = [column.field for column in layout.columns if not column.is_nullable]
        settings["FIELD_MEANINGS"] = field_meanings(layout.avro_schema, layout.has_events)
        settings["READER_SCHEMA"] = json.dumps(_reader_schema(layout), separators=(",", ":"))
    else:
        settings["VALUE_TYPE"] = ", ".join(f"{_quoted(column.field)} {_type(stored_type(column))}" for column in layout.columns)
    common, *sections = files(__package__).joinpath("spark_reader.py.txt").read_text("utf-8").split(_SECTION)
    code = dict(section.split("\n", 1) for section in sections)["AVRO" if layout.avro_schema else "JSON"]
    if layout.avro_schema:
        code += "\n\n" + inspect.getsource(field_meanings)
    constants = "\n".join(f"{name} = {_python(value)}" for name, value in settings.items())
    return _docstring(layout, variables) + common.replace("# SETTINGS", constants, 1) + "\n" + code


def _docstring(layout: RecordLayout, variables: list[str]) -> str:
    """It has no text of a user, apart from the topic, whose characters Kafka limits."""
    packages = "spark-sql-kafka-0-10" + " and spark-avro" * bool(layout.avro_schema)
    lines = [f"Reads the current rows of the topic {layout.topic}, with `read` or `read_stream`. It needs {packages}.", ""]
    lines += [*notes(layout), "Print it again when a column is added, renamed or retyped. A checkpoint stays valid."]
    if variables:
        lines.append(f"It reads the environment variables {', '.join(variables)}.")
    return '"""' + "\n".join(lines) + '\n"""\n\n'


def _check_case(layout: RecordLayout) -> None:
    counts = Counter(column.name.lower() for column in layout.columns)
    for column in reversed(layout.columns):
        if counts[column.name.lower()] > 1:
            raise unreadable(column, "Spark ignores case, and another column has the same name")


def _python(value: object) -> str:
    if isinstance(value, Mapping):
        return "{\n" + "".join(f"    {name!r}: {item!r},\n" for name, item in value.items()) + "}"
    return repr(value)


def _column_entry(column: LayoutColumn) -> tuple[str, str, str, bool]:
    """See `column` in the reader's code."""
    if column.encoding is Encoding.PLAIN:
        return column.field, column.encoding.value, _type(column.type), False
    leaf = column.type.item or column.type
    return column.field, column.encoding.value, "TIME" if leaf.kind == "time" else _type(leaf), column.type.item is not None


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def _type(declared: RowType) -> str:
    if declared.item is not None:
        return f"ARRAY<{_type(declared.item)}>" if declared.kind == "list" else f"MAP<STRING, {_type(declared.item)}>"
    match declared.kind:
        case "struct":
            return f"STRUCT<{', '.join(f'{_quoted(field.field)}: {_type(field.type)}' for field in declared.fields)}>"
        case "int":
            return "BIGINT" if declared.bits == 64 else "INT"
        case "float":
            return "DOUBLE" if declared.bits == 64 else "FLOAT"
        case "decimal":
            return f"DECIMAL({PRECISION}, {scale_of(declared)})"
    return _SIMPLE_TYPES.get(declared.kind, "STRING")


def _reader_schema(layout: RecordLayout) -> dict[str, Any]:
    """Avro resolves each registered schema to this one, which omits the other fields and the logical types of times."""
    names = (f"Record{number}" for number in count())
    row = _avro_record({column.field: _avro(stored_type(column), names) for column in layout.columns}, names)
    return _avro_record({"after": row}, names) if layout.has_events else row


def _avro_record(types: Mapping[str, Any], names: Iterator[str]) -> dict[str, Any]:
    fields = [{"name": name, "type": ["null", schema], "default": None} for name, schema in types.items()]
    return {"type": "record", "name": next(names), "fields": fields}


def _avro(declared: RowType, names: Iterator[str]) -> Any:
    if declared.item is not None:
        return {"type": "array", "items": ["null", _avro(declared.item, names)]}
    match declared.kind:
        case "struct":
            return _avro_record({field.field: _avro(field.type, names) for field in declared.fields}, names)
        case "int":
            return "long" if declared.bits == 64 else "int"
        case "float":
            return "double" if declared.bits == 64 else "float"
        case "decimal":
            return {"type": "bytes", "logicalType": "decimal", "precision": PRECISION, "scale": scale_of(declared)}
        case "boolean" | "bytes":
            return declared.kind
    return "string"
