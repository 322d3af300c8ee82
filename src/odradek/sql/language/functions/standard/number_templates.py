"""`to_char` for numbers, and `to_number`. A *place* is a position of a template for a digit or for the decimal point."""

from __future__ import annotations

import math
import re
from decimal import Decimal
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.sql.language.functions.regexes import check_pattern_length
from odradek.sql.language.functions.standard import decimals
from odradek.sql.language.functions.standard.library import revise
from odradek.sql.language.functions.standard.templates import ordinal_suffix, unsupported_pattern
from odradek.sql.sqlstates import INVALID_TEXT, NOT_SUPPORTED, DataError

_KEYS: Final = "EEEE|FM|MI|PL|PR|RN|SG|SP|TH|[BCDGLSV]"
_PART: Final = re.compile(rf'({_KEYS}|{_KEYS.lower()}|[09.,\\])|"([^"\\]*)"|(")|(.)', re.DOTALL)
_SYNONYMS: Final = {"D": ".", "G": ","}
_PLACES: Final = ("9", "0", ".")
_SIGNS: Final = ("S", "MI", "SG", "PR")
_FLOAT_DIGITS_MAX: Final = 15


class _Template(NamedTuple):
    # Each part has a key in upper case, which is empty for literal text, and its spelling.
    parts: list[tuple[str, str]]
    # The nines and zeros before and after the point.
    whole: str
    fraction: str
    # One of `_SIGNS`, or empty.
    sign: str
    has_sign_last: bool
    is_compact: bool


@lru_cache(maxsize=128)
def _parsed(text: str) -> _Template:
    check_pattern_length(text)
    parts = []
    for key, quoted, unclosed, other in _PART.findall(text):
        name = (key or unclosed).upper()
        parts.append((_SYNONYMS.get(name, name), key or quoted or other))
    keys = [key for key, _ in parts]
    layout = "".join(f"<{key}>" if key in _SIGNS else key for key in keys if key in (*_PLACES, *_SIGNS))
    found = re.fullmatch(r"(?:<(S|MI|SG)>)?([90]+)(?:\.([90]+))?(?:<(\w+)>)?", layout)
    if found is None or (found[1] and found[4]) or not set(keys) <= {"", ",", "FM", "TH", "L", *_PLACES, *_SIGNS}:
        raise unsupported_pattern(text)
    first_sign, whole, fraction, last_sign = found.groups("")
    if fraction and "FM" in keys and last_sign in ("S", "PR") and keys[keys.index(".") + 1 :][: len(fraction)] != list(fraction):
        # With text between the decimals, PostgreSQL does not put the sign next to the last digit.
        raise unsupported_pattern(text)
    return _Template(parts, whole, fraction, first_sign or last_sign, bool(last_sign), "FM" in keys)


def _rounded_text(value: Decimal | float, scale: int) -> str:
    if not isinstance(value, float):
        return f"{decimals.rounded(Decimal(value), scale):f}"
    if not math.isfinite(value) or len(f"{abs(value):.0f}") + scale > _FLOAT_DIGITS_MAX:
        raise DataError(
            f"a float with more than {_FLOAT_DIGITS_MAX} digits is not supported in to_char. Cast it to numeric", sqlstate=NOT_SUPPORTED
        )
    return f"{value:.{scale}f}"


def _place_texts(whole: str, fraction: str, template: _Template) -> list[str]:
    """Return the character in each place. An unused place is empty."""
    if len(whole) > len(template.whole):
        whole, fraction = "#" * len(template.whole), "#" * len(fraction)
    if template.is_compact:
        fraction = fraction.rstrip("0").ljust(len(template.fraction.rstrip("9")), "0")
    if fraction:
        whole = whole.lstrip("0")
    text = whole.zfill(len(template.whole.lstrip("9"))).rjust(len(template.whole))
    if template.fraction:
        text += "." + fraction.ljust(len(template.fraction))
    return [character.strip() for character in text]


def _adjacent_signs(template: _Template, sign: str, padding: str) -> tuple[str, str]:
    """Return the text directly before and after the number. MI and SG have fixed positions instead."""
    if template.sign == "S":
        return ("", sign) if template.has_sign_last else (sign, "")
    if template.sign == "PR":
        return ("<", ">") if sign == "-" else (padding, padding)
    return "" if template.sign else sign.replace("+", padding), ""


def _to_char(value: Decimal | float, written: str) -> str:
    template = _parsed(written)
    number = _rounded_text(value, len(template.fraction))
    whole, _, fraction = number.lstrip("-").partition(".")
    sign = "-" if number.startswith("-") else "+"
    padding = "" if template.is_compact else " "
    places = _place_texts(whole, fraction, template)
    used = [index for index, text in enumerate(places) if text]
    before, after = _adjacent_signs(template, sign, padding)
    # PostgreSQL does not count the zero of "0." as a digit, unless the template has a zero before the point.
    is_bare_zero = whole == "0" and bool(fraction) and "0" not in template.whole
    pieces, index, follows_digit = [], 0, False
    for key, spelling in template.parts:
        if key in _PLACES:
            pieces += [before * (index == used[0]), places[index] or padding, after * (index == used[-1])]
            follows_digit = places[index] not in ("", ".") and not (is_bare_zero and index < len(template.whole))
            index += 1
        elif key == ",":
            pieces.append("," if follows_digit else padding)
        elif key == "SG":
            pieces.append(sign)
        elif key == "MI":
            pieces.append(sign.replace("+", padding))
        elif key == "TH" and sign == "+" and not fraction and "#" not in places:
            pieces.append(ordinal_suffix(int(whole), spelling))
        elif key == "L":
            # The currency symbol depends on a locale.
            raise unsupported_pattern(spelling)
        elif not key:
            pieces.append(spelling)
    return "".join(pieces)


class _NumberReader:
    """Each place consumes one character, and ignores it unless it fits there."""

    def __init__(self, text: str, template: _Template) -> None:
        self.sign = ""
        self.digits = ""
        self._text = text
        self._position = 0
        self._template = template

    def _accept(self, characters: str) -> str:
        character = self._text[self._position : self._position + 1]
        if character not in characters:
            return ""
        self._position += len(character)
        return character

    def _skip_symbol(self) -> None:
        self._position += self._text[self._position : self._position + 1] not in "0123456789.,+-"

    def read(self, key: str, spelling: str) -> None:
        if key in _PLACES:
            self._read_place(key)
        elif key == "," and not self._template.is_compact:
            self._accept(",")
        elif key == "MI" and self._accept("-"):
            self.sign = "-"
        elif key in ("L", "MI"):
            self._skip_symbol()
        elif key in ("SG", "TH"):
            raise unsupported_pattern(spelling)
        elif not key:
            self._position += len(spelling)

    def _read_place(self, key: str) -> None:
        template = self._template
        self._accept(" ")
        if key != "." and not self.sign and not self.digits.strip("."):
            self.sign = self._accept("+-<" if template.sign == "PR" else "+-").replace("<", "-")
        if not self._text[self._position : self._position + 1].isascii():
            raise DataError("to_number is not supported for a character outside ASCII in the place of a digit", sqlstate=NOT_SUPPORTED)
        _, point, fraction = self.digits.partition(".")
        character = self._accept("0123456789." if template.fraction and not point else "0123456789")
        if character and point and len(fraction) == len(template.fraction):
            return
        self.digits += character
        may_have_sign = not self.sign and bool(self.digits.strip("."))
        if may_have_sign and template.sign == ("S" if character else "MI"):
            self.sign = self._accept("+-")
            if self.sign:
                return
        self._position += not character


def _to_number(text: str, written: str) -> Decimal | None:
    if not written:
        return None
    template = _parsed(written)
    reader = _NumberReader(text, template)
    for key, spelling in template.parts:
        reader.read(key, spelling)
    if not reader.digits.strip("."):
        raise DataError(f'invalid input syntax for type numeric: "{text[:100]}"', sqlstate=INVALID_TEXT)
    scale = len(reader.digits.partition(".")[2])
    return decimals.fitted(Decimal(reader.sign + reader.digits), len(template.whole) + scale, scale)


revise("to_char", "int|bigint|numeric|float, text -> text", _to_char)
revise("to_number", "text, text -> numeric", _to_number)
