"""Parses and writes the JSON of Avro schemas.

Comments are allowed, as in Avro's parser. The output matches JVM registries exactly, because schema hashes depend on it: no spaces,
unescaped non-ASCII characters, and Java's formatting of floating-point numbers.
"""

from __future__ import annotations

import json
import re
import sys
from math import isfinite
from typing import NoReturn

from odradek.base.java.numbers import format_double
from odradek.schema.parsed_schema import InvalidSchema

JsonValue = None | bool | int | float | str | list["JsonValue"] | dict[str, "JsonValue"]

# Four times a broker's default maximum record size. A schema must fit into one record of the registry's topic.
TEXT_CHARACTERS_MAX = 4 * 1024 * 1024
# JSON nesting levels; a nested record takes three. Parsing and writing are recursive, and Python's limit is 1,000 calls.
NESTING_LEVELS_MAX = 250

# An unterminated string or comment matches to the end of the text. Searching again from each later position would take quadratic time.
_STRING_OR_COMMENT = re.compile(r'"(?:[^"\\]|\\.?)*+"?|//[^\n]*+|/\*(?:.*?\*/|.*+)', re.DOTALL)
_ESCAPED = re.compile(r'["\\\x00-\x1f]')
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t"}
_SURROGATE = re.compile("[\ud800-\udfff]")


def read_json(text: str) -> JsonValue:
    """Parses JSON text.

    Raises:
        InvalidSchema: the text is empty, too large, too deeply nested, or not valid JSON.
    """
    if len(text) > TEXT_CHARACTERS_MAX:
        raise InvalidSchema(f"The schema has {len(text):,} characters; {TEXT_CHARACTERS_MAX:,} are allowed.")
    text = text.removeprefix("\ufeff")
    if not text.strip():
        raise InvalidSchema("The schema is empty.")
    try:
        value: JsonValue = json.loads(_without_comments(text), parse_constant=_refuse_constant)
    except json.JSONDecodeError as error:
        raise InvalidSchema(f"The schema is not JSON: {error.msg} at line {error.lineno}, column {error.colno}.{_hint(text)}") from None
    except RecursionError:
        raise _too_deep() from None
    except ValueError:
        # Python limits the digits of a parsed integer, because the conversion is slow.
        raise InvalidSchema(f"The schema has a number of more than {sys.get_int_max_str_digits():,} digits.") from None
    _check(value, levels_left=NESTING_LEVELS_MAX)
    return value


def is_deeper(value: JsonValue, levels: int) -> bool:
    """Whether the value is nested more than `levels` deep."""
    if isinstance(value, dict):
        return not levels or any(is_deeper(inner, levels - 1) for inner in value.values())
    return isinstance(value, list) and (not levels or any(is_deeper(inner, levels - 1) for inner in value))


def write_json(value: JsonValue) -> str:
    parts: list[str] = []
    _write(value, parts)
    return "".join(parts)


def quoted(text: str) -> str:
    return f'"{_ESCAPED.sub(_escape, text)}"'


def _without_comments(text: str) -> str:
    """Replaces comments with spaces, which preserves line and column numbers."""
    if "/" not in text:
        return text
    return _STRING_OR_COMMENT.sub(_blank_comment, text)


def _blank_comment(match: re.Match[str]) -> str:
    found = match[0]
    is_comment = found.startswith("//") or (found.startswith("/*") and found.endswith("*/") and len(found) > 3)
    return re.sub(r"[^\n]", " ", found) if is_comment else found


def _refuse_constant(name: str) -> NoReturn:
    raise InvalidSchema(f'The schema is not JSON: {name} is not quoted. Write "{name}".')


def _hint(text: str) -> str:
    start = text.lstrip()
    if re.match(r"syntax\s*=|package\s|message\s|import\s|option\s", start):
        return " It looks like Protobuf, whose schemaType is PROTOBUF."
    if re.fullmatch(r"[A-Za-z_][\w.]*\s*", start):
        return f' A type name must be quoted: "{start.strip()}".'
    return ""


def _too_deep() -> InvalidSchema:
    return InvalidSchema(
        f"The schema is nested more than {NESTING_LEVELS_MAX} levels deep. Define inner types in separate schemas, and refer to them."
    )


def _check(value: JsonValue, levels_left: int) -> None:
    """Checks the nesting, and rejects lone surrogates: JSON can express them, but files and records cannot store them."""
    if isinstance(value, str):
        if _SURROGATE.search(value):
            raise InvalidSchema(f"The schema has an unpaired surrogate in the string {value[:100]!a}.")
    elif isinstance(value, dict | list):
        if not levels_left:
            raise _too_deep()
        if isinstance(value, dict):
            for key, inner in value.items():
                _check(key, levels_left)
                _check(inner, levels_left - 1)
        else:
            for inner in value:
                _check(inner, levels_left - 1)


def _write(value: JsonValue, parts: list[str]) -> None:
    if isinstance(value, str):
        parts.append(quoted(value))
    elif value is None:
        parts.append("null")
    elif isinstance(value, bool):
        parts.append("true" if value else "false")
    elif isinstance(value, int):
        parts.append(str(value))
    elif isinstance(value, float):
        parts.append(format_double(value) if isfinite(value) else f'"{format_double(value)}"')
    elif isinstance(value, list):
        separator = "["
        for inner in value:
            parts.append(separator)
            _write(inner, parts)
            separator = ","
        parts.append("]" if value else "[]")
    else:
        separator = "{"
        for key, inner in value.items():
            parts.append(f"{separator}{quoted(key)}:")
            _write(inner, parts)
            separator = ","
        parts.append("}" if value else "{}")


def _escape(match: re.Match[str]) -> str:
    return _ESCAPES.get(match[0]) or f"\\u{ord(match[0]):04X}"
