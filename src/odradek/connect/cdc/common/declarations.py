"""Compares the declared types of a column before and after a migration. It does no I/O."""

from __future__ import annotations

import math
import re
from typing import Final

import msgspec

_TYPE: Final = re.compile(r"(?P<name>[a-z ]+?)(?:\((?P<arguments>.*)\))?(?P<unsigned> unsigned)?", re.DOTALL)
_INTEGER_BITS: Final = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}
_TEXT_BYTES: Final = {"tinytext": 2**8 - 1, "text": 2**16 - 1, "mediumtext": 2**24 - 1, "longtext": 2**32 - 1}
_CHARACTER_BYTES_MAX: Final = 4


class Declaration(msgspec.Struct, frozen=True, array_like=True):
    """`type` is as the database prints it. Only MySQL has the `conversions` and `is_required`, because it changes values to fit them."""

    type: str
    # PostgreSQL's number of the column, which is never reused.
    number: int = 0
    conversions: str = ""
    is_required: bool = False

    def keeps_values_of(self, old: Declaration) -> bool:
        """PostgreSQL can also compute new values, but then it rewrites the table."""
        if (self.number, self.conversions) != (old.number, old.conversions) or (self.is_required and not old.is_required):
            return False
        return self.type == old.type or _is_wider(self.type, old.type)


def _is_wider(new_type: str, old_type: str) -> bool:
    old, new = _TYPE.fullmatch(old_type), _TYPE.fullmatch(new_type)
    if old is None or new is None:
        return False
    before, after = old["arguments"] or "", new["arguments"] or ""
    match old["name"], new["name"]:
        case ("character varying" | "text", "character varying") | ("character varying", "text") | ("varchar", "varchar"):
            return float(after or math.inf) >= float(before or math.inf)
        case "varchar", name if name in _TEXT_BYTES:
            return _TEXT_BYTES[name] >= int(before) * _CHARACTER_BYTES_MAX
        case former, name if former in _TEXT_BYTES and name in _TEXT_BYTES:
            return _TEXT_BYTES[name] >= _TEXT_BYTES[former]
        case ("numeric", "numeric") | ("decimal", "decimal") if before and after and old["unsigned"] == new["unsigned"]:
            (old_precision, old_scale), (precision, scale) = before.split(","), after.split(",")
            return scale == old_scale and int(precision) >= int(old_precision)
        case "enum", "enum":
            return after.startswith(f"{before},")
        case former, name if former in _INTEGER_BITS and name in _INTEGER_BITS:
            # An unsigned BIGINT is published as a decimal.
            is_integer = not new["unsigned"] or (bool(old["unsigned"]) and name != "bigint")
            return is_integer and _INTEGER_BITS[name] > _INTEGER_BITS[former]
    return False
