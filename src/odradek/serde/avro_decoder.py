"""Decodes Avro payloads for every service, with `_avro_decoding.c` where it is built and with fastavro otherwise.

The C module follows a program of nested `(kind, argument)` tuples. fastavro decodes whatever it declines, so the errors are fastavro's.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import Any, Final, TypeAlias

import fastavro
from fastavro.read import LOGICAL_READERS

from odradek.base.source_finder import c_module

Program: TypeAlias = tuple[int, Any]

# The order is that of the enum in the C module.
KINDS: Final = (
    *("null", "boolean", "long", "float", "double", "bytes", "string"),
    *("fixed", "enum", "array", "map", "union", "record", "reference", "logical"),
)
_SAME_ENCODING: Final = {"int": "long", "error": "record"}

_decoding: Final = c_module("odradek.serde._avro_decoding")


def avro_decoder(schema: Any) -> Callable[[bytes], Any]:
    """`schema` was parsed by fastavro, and defines all of its named types."""

    def decode_with_fastavro(payload: bytes) -> Any:
        try:
            return fastavro.schemaless_reader(io.BytesIO(payload), schema, None)
        except RecursionError:
            # The compiled reader stops after 100 nested optional records, such as those of a linked list.
            from fastavro import _read_py

            return _read_py.schemaless_reader(io.BytesIO(payload), schema, None)

    if _decoding is None:
        return decode_with_fastavro
    run = _decoding.decode
    program = program_of(schema, {})

    def decode(payload: bytes) -> Any:
        try:
            return run(program, payload)
        except ValueError:
            pass
        return decode_with_fastavro(payload)

    return decode


def program_of(schema: Any, cells: dict[str, list[Program]]) -> Program:
    """`cells` collects a list for each named type, which gets the type's program when that is complete."""
    if isinstance(schema, list):
        return KINDS.index("union"), tuple(program_of(branch, cells) for branch in schema)
    if isinstance(schema, str):
        if schema in cells:
            return KINDS.index("reference"), cells[schema]
        schema = {"type": schema}
    kind = _SAME_ENCODING.get(schema["type"], schema["type"])
    cell: list[Program] = []
    if kind in ("record", "enum", "fixed"):
        cells[schema["name"]] = cell
    program = KINDS.index(kind), _argument_of(kind, schema, cells)
    if "logicalType" in schema:
        program = KINDS.index("logical"), (program, _logical_conversion(schema))
    cell.append(program)
    return program


def _argument_of(kind: str, schema: dict[str, Any], cells: dict[str, list[Program]]) -> Any:
    match kind:
        case "fixed":
            return schema["size"]
        case "enum":
            return tuple(schema["symbols"])
        case "array":
            return program_of(schema["items"], cells)
        case "map":
            return program_of(schema["values"], cells)
        case "record":
            fields = {field["name"]: program_of(field["type"], cells) for field in schema["fields"]}
            return dict.fromkeys(fields), tuple(fields.items())
    return None


def _logical_conversion(schema: dict[str, Any]) -> Callable[[Any], Any]:
    key = f"{schema['type']}-{schema['logicalType']}"

    def convert(value: Any) -> Any:
        # Applications can register logical types with fastavro at any time.
        read = LOGICAL_READERS.get(key)
        return value if read is None else read(value, schema, None)

    return convert
