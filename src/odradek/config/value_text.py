"""Parses and formats setting values as Apache Kafka does (`ConfigDef.parseType`).

Numbers follow `Integer.parseInt` and `Double.parseDouble`: a sign and digits without separators; a double may also be `1e3`, `1f` or `NaN`.
Lists are split at commas and trimmed, and booleans are case-insensitive. The messages are Kafka's, because clients see them in AlterConfigs
and CreateTopics responses.
"""

from __future__ import annotations

import re
from enum import IntEnum

from odradek.base.errors import SettingError
from odradek.base.java.numbers import format_double

SettingValue = bool | int | float | str | tuple[str, ...] | None

_INTEGER = re.compile(r"[+-]?[0-9]+")
_DOUBLE = re.compile(r"[+-]?(NaN|Infinity|([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?[fFdD]?)")
_COMMA = re.compile(r"[ \t\n\x0b\f\r]*,[ \t\n\x0b\f\r]*")
# `String.trim` removes every character up to and including U+0020.
_TRIMMED = "".join(map(chr, range(0x21)))


class SettingType(IntEnum):
    """Kafka's types of settings; the number is `config_type` in DescribeConfigs."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


_BITS = {SettingType.SHORT: 16, SettingType.INT: 32, SettingType.LONG: 64}


def parse_value(name: str, type_: SettingType, text: str) -> SettingValue:
    """Parse `text` as the value of the setting `name`.

    Raises:
        SettingError: `text` is not of that type.
    """
    trimmed = text.strip(_TRIMMED)
    match type_:
        case SettingType.STRING | SettingType.CLASS | SettingType.PASSWORD:
            return trimmed
        case SettingType.BOOLEAN:
            return _parse_boolean(name, text, trimmed)
        case SettingType.LIST:
            return tuple(_COMMA.split(trimmed)) if trimmed else ()
        case SettingType.DOUBLE:
            return _parse_double(name, text, trimmed)
        case _:
            return _parse_integer(name, type_, text, trimmed)


def _parse_boolean(name: str, text: str, trimmed: str) -> bool:
    match trimmed.lower():
        case "true":
            return True
        case "false":
            return False
        case _:
            raise SettingError(invalid_value(name, text, "Expected value to be either true or false"))


def _parse_integer(name: str, type_: SettingType, text: str, trimmed: str) -> int:
    bound = 1 << (_BITS[type_] - 1)
    # Any 64-bit number fits in twenty digits. Reject longer input without spending time to convert it.
    if _INTEGER.fullmatch(trimmed) and len(trimmed.lstrip("+-0")) <= 20:
        value = int(trimmed)
        if -bound <= value < bound:
            return value
    raise SettingError(invalid_value(name, text, f"Not a number of type {type_.name}"))


def _parse_double(name: str, text: str, trimmed: str) -> float:
    if not _DOUBLE.fullmatch(trimmed):
        raise SettingError(invalid_value(name, text, "Not a number of type DOUBLE"))
    digits = trimmed if trimmed.endswith(("NaN", "Infinity")) else trimmed.rstrip("fFdD")
    return float(digits)


def given_text(name: str, value: object) -> str:
    """Convert a Python value for the setting `name` to text.

    Raises:
        SettingError: the value has an unsupported type.
    """
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return value
        case int() | float():
            return str(value)
        case list() | tuple() if all(isinstance(one, str) for one in value):
            return ",".join(value)
        case _:
            raise SettingError(f"{name} takes a string, a number, a boolean or a list of strings, not {type(value).__name__}")


def format_value(type_: SettingType, value: object) -> str | None:
    """A parsed value as text; None stays None."""
    if value is None:
        return None
    if isinstance(value, bool):
        return "true" if value else "false"
    if type_ is SettingType.DOUBLE and isinstance(value, int | float):
        return format_double(float(value))
    if isinstance(value, tuple):
        return ",".join(value)
    return str(value)


def invalid_value(name: str, value: object, problem: str) -> str:
    """Return Kafka's error message for an invalid value (`ConfigException`)."""
    return f"Invalid value {_printed(value)} for configuration {name}: {problem}"


def _printed(value: object) -> str:
    """A parsed value as Java prints the object."""
    if isinstance(value, tuple):
        return f"[{', '.join(value)}]"
    if isinstance(value, float):
        return format_double(value)
    return "null" if value is None else str(value)


def has_duplicates(text: str) -> bool:
    """Whether the text of a list repeats an element. `Setting.parse` drops such repetitions."""
    elements = [element.strip() for element in text.split(",")]
    return len(set(elements)) != len(elements)
