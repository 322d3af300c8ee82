"""Functions on JSON text. Numbers keep their digits, because they are parsed as decimals."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache
from json.encoder import encode_basestring
from typing import Any, Final, NoReturn

from odradek.base.java.numbers import format_double
from odradek.sql.language.functions.limits import PATTERN_LENGTH_MAX, check_length, checked
from odradek.sql.language.functions.signatures import CallSite, Library
from odradek.sql.language.functions.values import to_text
from odradek.sql.language.types.sql_types import BYTES, ArrayType, MapType, SqlType, StructType, is_time

library: Final = Library("JSON")

# The result of parsing blank text, which is not an error and not JSON's null.
_MISSING: Final = object()
_PATH_STEP: Final = re.compile(r'\.([\w:@]+)|\[(\w+)\]|\["((?:[^"\\]|\\["\\])*+)"\]')


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(name)


_DECODER: Final = json.JSONDecoder(parse_float=Decimal, parse_constant=_reject_constant)


def _parse(text: str) -> Any:
    """Parse the first value. Like ksqlDB, ignore what follows an object, an array or a string, or follows other values after a space."""
    if not (stripped := text.lstrip(" \t\r\n")):
        return _MISSING
    try:
        value, end = _DECODER.raw_decode(stripped)
        if end == len(stripped) or isinstance(value, (dict, list, str)) or stripped[end].isspace():
            return value
    except ValueError, ArithmeticError, RecursionError:
        pass
    raise ValueError(f"Invalid JSON format:{text[:100]}")


def _write(value: Any) -> str:
    if isinstance(value, str):
        return encode_basestring(value)
    if isinstance(value, dict):
        return "{" + ",".join([f"{encode_basestring(key)}:{_write(item)}" for key, item in value.items()]) + "}"
    if isinstance(value, list):
        return "[" + ",".join([_write(item) for item in value]) + "]"
    if isinstance(value, float):
        return format_double(value) if math.isfinite(value) else f'"{format_double(value)}"'
    if isinstance(value, Decimal) and -100 < value.adjusted() < 0:
        return format(value, "f")
    return "null" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def _unquoted(value: Any) -> str:
    return value if isinstance(value, str) else _write(value)


@lru_cache(maxsize=256)
def _path_steps(path: str) -> list[str]:
    steps, position = [], 1
    while found := _PATH_STEP.match(path, position, PATTERN_LENGTH_MAX):
        steps.append(found[1] or found[2] or re.sub(r"\\(.)", r"\1", found[3]))
        position = found.end()
    if not path.startswith("$") or position != len(path):
        raise ValueError(f"Invalid JSON path: '{path[:100]}'")
    return steps


@library.declare("EXTRACTJSONFIELD", "STRING json, STRING path -> STRING", """EXTRACTJSONFIELD('{"a": [{"b": 1.50}]}', '$.a[0].b')""")
def _extract(text: str, path: str) -> str | None:
    """Returns the value at a path: a string without its quotes, and any other value as JSON. Array indexes count from 0, and
    `$["a b"]` quotes a key. A missing value gives NULL."""
    node = _parse(text)
    for step in _path_steps(path):
        if isinstance(node, dict) and step in node:
            node = node[step]
        elif isinstance(node, list) and step.isdecimal() and int(step) < len(node):
            node = node[int(step)]
        else:
            return None
    return "" if node is _MISSING else _unquoted(node)


@library.declare("IS_JSON_STRING", "STRING input -> BOOLEAN", "IS_JSON_STRING('[1,')", accepts_null=True)
def _is_json(text: str | None) -> bool:
    """Tests whether a string is valid JSON. NULL gives false."""
    try:
        return text is not None and _parse(text) is not _MISSING
    except ValueError:
        return False


@library.declare("JSON_ARRAY_CONTAINS", "STRING json, ANY value -> BOOLEAN", "JSON_ARRAY_CONTAINS('[1, 2]', 2)", accepts_null=True)
def _array_contains(text: str | None, wanted: Any) -> bool | None:
    """Tests whether a JSON array contains a scalar value of the same type."""
    if text is None:
        return None
    try:
        items = _parse(text)
    except ValueError:
        return False
    if not isinstance(items, list) or isinstance(wanted, (list, dict)):
        return False
    if isinstance(wanted, float):
        return any(isinstance(item, Decimal) and float(item) == wanted for item in items)
    return any(type(item) is type(wanted) and item == wanted for item in items)


@library.declare("JSON_ARRAY_LENGTH", "STRING json -> INTEGER", "JSON_ARRAY_LENGTH('[1, [2, 3]]')")
def _array_length(text: str) -> int | None:
    """Returns the length of a JSON array, or NULL for another JSON value."""
    return len(node) if isinstance(node := _parse(text), list) else None


@library.declare("JSON_KEYS", "STRING json -> ARRAY<STRING>", """JSON_KEYS('{"a": 1, "b": 2}')""")
def _keys(text: str) -> list[str] | None:
    """Returns the keys of a JSON object, or NULL for another JSON value."""
    return list(node) if isinstance(node := _parse(text), dict) else None


@library.declare("JSON_RECORDS", "STRING json -> MAP<STRING, STRING>", """JSON_RECORDS('{"a": "x", "b": [1]}')""")
def _records(text: str) -> dict[str, str] | None:
    """Converts a JSON object to a map whose values are as EXTRACTJSONFIELD returns them. Another JSON value gives NULL."""
    return {key: _unquoted(value) for key, value in node.items()} if isinstance(node := _parse(text), dict) else None


@library.declare("JSON_ITEMS", "STRING json -> ARRAY<STRING>", """JSON_ITEMS('[1, {"a": 2}]')""")
def _items(text: str) -> list[str]:
    """Converts a JSON array to an array of JSON texts."""
    if not isinstance(node := _parse(text), list):
        raise ValueError(f"The JSON value is not an array: {text[:100]}")
    return [_write(item) for item in node]


@library.declare("JSON_CONCAT", "STRING first, STRING others... -> STRING", """JSON_CONCAT('{"a": 1}', '{"b": 2}')""")
def _concat(*texts: str) -> str | None:
    """Merges JSON objects, and the last value of a key wins. If an argument is not an object, concatenates all of them as arrays."""
    check_length(sum(map(len, texts)))
    nodes = [_parse(text) for text in texts]
    if _MISSING in nodes:
        return None
    if all(isinstance(node, dict) for node in nodes):
        return _write({key: value for node in nodes for key, value in node.items()})
    return _write(nodes[0] if len(nodes) == 1 else [item for node in nodes for item in (node if isinstance(node, list) else [node])])


@library.declare(
    "TO_JSON_STRING", "ANY value -> STRING", "TO_JSON_STRING(STRUCT(b := 1, a := ARRAY['x']))", accepts_null=True, is_factory=True
)
def _to_json(site: CallSite) -> Callable[[Any], str]:
    """Converts any value to JSON, with sorted keys, dates and times as strings, and bytes in base64."""
    return lambda value: checked(_write(_json_value(value, site.types[0])))


def _json_value(value: Any, sql_type: SqlType) -> Any:
    if value is None:
        return None
    if isinstance(sql_type, ArrayType):
        return [_json_value(item, sql_type.item) for item in value]
    if isinstance(sql_type, MapType):
        entries = {to_text(key, sql_type.key): _json_value(item, sql_type.value) for key, item in value.items()}
        return {key: entries[key] for key in sorted(entries)}
    if isinstance(sql_type, StructType):
        return {name: _json_value(value[name], part) for name, part in sorted(sql_type.fields, key=lambda field: field.name)}
    return to_text(value, sql_type) if is_time(sql_type) or sql_type == BYTES else value
