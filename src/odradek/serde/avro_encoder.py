"""Generates a Python function per Avro schema that validates and encodes a value in a single pass.

The function accepts only valid values of the exact built-in classes. For any other value the encoder returns None, and the caller uses
the general path (`avro_fit`, `avro_writing` and fastavro), which is the only source of errors and warnings.

No part of a schema appears in the generated source. Names, symbols, sizes and defaults are bound to numbered globals.
"""

from __future__ import annotations

import datetime
import struct
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final, final

from fastavro.write import LOGICAL_WRITERS

from odradek.serde.avro_fit import EXACT_INTEGER_MAX, TYPE_HINT, branch_tests
from odradek.serde.losses import time_loss

FastEncoder = Callable[[Any], bytes | None]

# Larger schemas use the general path. A named type counts at each use, so every recursive schema exceeds a limit.
DEPTH_MAX: Final = 32
TYPES_MAX: Final = 4_000
# A declined value is walked twice. After this many in a row, the encoder tries only 1 in this many until it accepts a value.
DECLINES_MAX: Final = 32

_SIZED_BYTES: Final = ("size = len(value)", "if size < 64: out.append(size * 2)", "else: write_long(size, out)", "out += value")
_INTEGER: Final = (
    "if type(value) is not int: raise Unsupported",
    "if 0 <= value < 64: out.append(value * 2)",
)
# Each snippet appends `value` to the bytearray `out`.
_PRIMITIVES: Final[Mapping[str, Sequence[str]]] = {
    "null": ("if value is not None: raise Unsupported",),
    "boolean": ("if type(value) is not bool: raise Unsupported", "out.append(value)"),
    "int": (*_INTEGER, "elif -2**31 <= value < 2**31: write_long(value, out)", "else: raise Unsupported"),
    "long": (*_INTEGER, "elif -2**63 <= value < 2**63: write_long(value, out)", "else: raise Unsupported"),
    "float": (f"if type(value) is not float: value = exact_float(value, {EXACT_INTEGER_MAX['float']})", "out += pack_float(value)"),
    "double": (f"if type(value) is not float: value = exact_float(value, {EXACT_INTEGER_MAX['double']})", "out += pack_double(value)"),
    "bytes": ("if type(value) is not bytes: raise Unsupported", *_SIZED_BYTES),
    "string": ("if type(value) is not str: raise Unsupported", "value = value.encode()", *_SIZED_BYTES),
}


class _Unsupported(Exception):
    """The schema or the value needs the general path."""


def fast_encoder(schema: Any) -> FastEncoder:
    """`schema` was parsed by fastavro. The code is generated for the first value, so readers do not pay for it."""
    # Threads may race on this count, which affects only speed.
    declines = 0

    @cache
    def generated() -> Callable[[Any, bytearray], None] | None:
        try:
            return _Generator().writer(schema)
        except _Unsupported:
            return None

    def encode(value: Any) -> bytes | None:
        nonlocal declines
        write = generated()
        if write is None:
            return None
        if declines > DECLINES_MAX and declines % DECLINES_MAX:
            declines += 1
            return None
        out = bytearray()
        try:
            write(value, out)
        except _Unsupported, ValueError, TypeError, LookupError, ArithmeticError, AttributeError, struct.error:
            declines += 1
            return None
        declines = 0
        return bytes(out)

    return encode


@final
class _Generator:
    def __init__(self) -> None:
        self._definitions: dict[str, Any] = {}
        self._functions: list[str] = []
        self._type_count = 0
        self._globals: dict[str, Any] = {
            "Unsupported": _Unsupported,
            "TYPE_HINT": TYPE_HINT,
            "write_long": _write_long,
            "exact_float": _exact_float,
            "pack_float": struct.Struct("<f").pack,
            "pack_double": struct.Struct("<d").pack,
        }

    def writer(self, schema: Any) -> Callable[[Any, bytearray], None]:
        name = self._function(self._lines(schema, depth=1))
        for source in self._functions:
            exec(compile(source, "<avro encoder>", "exec"), self._globals)
        write: Callable[[Any, bytearray], None] = self._globals[name]
        return write

    def _constant(self, value: Any) -> str:
        name = f"constant_{len(self._globals)}"
        self._globals[name] = value
        return name

    def _function(self, body: Sequence[str]) -> str:
        name = f"write_{len(self._functions)}"
        self._functions.append("\n".join([f"def {name}(value, out):", *_indented(body)]))
        return name

    def _lines(self, schema: Any, depth: int) -> Sequence[str]:
        if isinstance(schema, list):
            return self._union(schema, depth)
        self._type_count += 1
        if depth > DEPTH_MAX or self._type_count > TYPES_MAX:
            raise _Unsupported
        if isinstance(schema, str):
            schema = self._definitions.get(schema, {"type": schema})
        kind = schema["type"]
        if kind in ("record", "enum", "fixed"):
            self._definitions[schema["name"]] = schema
        if kind == "fixed" or kind in _PRIMITIVES:
            return self._scalar(schema)
        if "logicalType" in schema:
            raise _Unsupported
        match kind:
            case "enum":
                indexes = self._constant({symbol: index for index, symbol in enumerate(schema["symbols"])})
                return ["if type(value) is not str: raise Unsupported", f"write_long({indexes}[value], out)"]
            case "record":
                body = self._record(schema["fields"], depth)
            case "array":
                item = self._lines(schema["items"], depth + 1)
                body = ["if type(value) is not list: raise Unsupported", *_block("for value in items:", item)]
            case "map":
                entry = [*_PRIMITIVES["string"], "value = item", *self._lines(schema["values"], depth + 1)]
                guard = "if type(value) is not dict or TYPE_HINT in value: raise Unsupported"
                body = [guard, *_block("for value, item in items.items():", entry)]
            case _:
                raise _Unsupported
        return [f"{self._function(body)}(value, out)"]

    def _scalar(self, schema: dict[str, Any]) -> Sequence[str]:
        lines = [f"value = {self._constant(_logical_conversion(schema))}(value)"] if "logicalType" in schema else []
        if schema["type"] != "fixed":
            return [*lines, *_PRIMITIVES[schema["type"]]]
        size = self._constant(schema["size"])
        return [*lines, f"if type(value) is not bytes or len(value) != {size}: raise Unsupported", "out += value"]

    def _record(self, fields: Sequence[Mapping[str, Any]], depth: int) -> list[str]:
        defaults = self._constant({field["name"]: field.get("default") for field in fields if _has_plain_default(field)})
        # A record that has the right size and every field has no unknown field.
        lines = [
            "if type(value) is not dict: raise Unsupported",
            "record = value",
            f"if len(record) != {len(fields)}:",
            f"    record = {defaults} | record",
            f"    if len(record) != {len(fields)}: raise Unsupported",
        ]
        for field in fields:
            if field["name"] == TYPE_HINT:
                raise _Unsupported
            lines.append(f"value = record[{self._constant(field['name'])}]")
            lines += self._lines(field["type"], depth + 1)
        return lines

    def _union(self, branches: Sequence[Any], depth: int) -> list[str]:
        """Supports optional types. `avro_writing` ranks the branches of other unions."""
        if len(branches) != 2 or "null" not in branches:
            raise _Unsupported
        null_index = branches.index("null")
        other_index = 1 - null_index
        present = [f"out.append({other_index * 2})", *self._lines(branches[other_index], depth)]
        return [f"if value is None: out.append({null_index * 2})", "else:", *_indented(present)]


def _has_plain_default(field: Mapping[str, Any]) -> bool:
    """Whether an absent field is written as its JSON default, or as null if it has no default."""
    if field.get("aliases"):
        return False
    if "default" not in field:
        return isinstance(field["type"], list)
    return field["default"] is None or isinstance(field["default"], int | str)


def _logical_conversion(schema: dict[str, Any]) -> Callable[[Any], Any]:
    logical = schema["logicalType"]
    key = f"{schema['type']}-{logical}"
    fits = branch_tests(schema, is_strict=True)(schema)
    time_classes = (datetime.date, datetime.time)

    def convert(value: Any) -> Any:
        if not fits(value) or (isinstance(value, time_classes) and time_loss(logical, value)):
            raise _Unsupported
        # Applications can register logical types with fastavro at any time.
        prepare = LOGICAL_WRITERS.get(key)
        return value if prepare is None else prepare(value, schema)

    return convert


def _block(loop: str, body: Sequence[str]) -> list[str]:
    return ["items = value", "if items: write_long(len(items), out)", loop, *_indented(body), "out.append(0)"]


def _indented(lines: Sequence[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def _exact_float(value: Any, exact_max: int) -> float:
    if type(value) is not int or abs(value) > exact_max:
        raise _Unsupported
    return float(value)


def _write_long(value: int, out: bytearray) -> None:
    zigzag = (value << 1) ^ (value >> 63)
    while zigzag > 0x7F:
        out.append(zigzag & 0x7F | 0x80)
        zigzag >>= 7
    out.append(zigzag)
