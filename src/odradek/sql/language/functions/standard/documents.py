"""JSON documents as text. A `json` value keeps its spelling, and a `jsonb` value has PostgreSQL's normal form."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final, NoReturn

from odradek.sql.language.functions.limits import checked
from odradek.sql.language.functions.standard import decimals
from odradek.sql.sqlstates import INVALID_TEXT, UNTRANSLATABLE_CHARACTER, DataError

quoted: Final = json.JSONEncoder(ensure_ascii=False).encode
_ESCAPE: Final = re.compile(r"\\(?:ud[89ab]..\\ud[c-f]..|(?P<surrogate>ud[89a-f]..)|(?P<nul>u0000)|.)", re.IGNORECASE)


def _reject(word: str) -> NoReturn:
    raise DataError(f"{word} is not a JSON value", sqlstate=INVALID_TEXT)


_decode: Final = json.JSONDecoder(parse_float=Decimal, parse_int=Decimal, parse_constant=_reject).decode


def decoded(text: str) -> Any:
    try:
        return _decode(text)
    except (ValueError, RecursionError) as error:
        raise DataError(f"invalid input syntax for type json: {error}", sqlstate=INVALID_TEXT) from None


def validated(text: str) -> str:
    decoded(text)
    return text


def with_valid_escapes(text: str) -> str:
    """PostgreSQL's text cannot hold NUL or half of a surrogate pair, so it rejects their escapes when it decodes a document."""
    if "\\u" not in text:
        return text
    for escape in _ESCAPE.finditer(text):
        if escape["nul"]:
            raise DataError("unsupported Unicode escape sequence: \\u0000 cannot be converted to text", sqlstate=UNTRANSLATABLE_CHARACTER)
        if escape["surrogate"]:
            raise DataError("invalid input syntax for type json: a Unicode surrogate must be part of a pair", sqlstate=INVALID_TEXT)
    return text


def _keys(document: dict[str, Any]) -> list[str]:
    return sorted(document, key=lambda key: (len(key.encode()), key))


def encoded(document: Any) -> str:
    if isinstance(document, dict):
        return checked("{" + ", ".join(f"{quoted(key)}: {encoded(document[key])}" for key in _keys(document)) + "}")
    if isinstance(document, list):
        return checked("[" + ", ".join(map(encoded, document)) + "]")
    return f"{decimals.checked(document):f}" if isinstance(document, Decimal) else quoted(document)


def normalized(text: str) -> str:
    return encoded(decoded(text))


def sort_key(text: str, string_key: Callable[[str], str] = str) -> str:
    """Return text that sorts as `jsonb` does: by kind, then by size, then by members. An empty array at the top precedes everything.

    `string_key` gives the order of the strings and of the objects' keys.
    """
    return "0" if text == "[]" else _sort_key(decoded(text), string_key)


def _sort_key(document: Any, string_key: Callable[[str], str]) -> str:
    match document:
        case str():
            return f"2{string_key(document).encode().hex()} "
        case Decimal():
            return f"3{decimals.sort_key(document)} "
        case bool():
            return f"4{document:d}"
        case list():
            return f"5{len(document):09}" + "".join(_sort_key(item, string_key) for item in document)
        case dict():
            members = (_sort_key(key, string_key) + _sort_key(document[key], string_key) for key in _keys(document))
            return f"6{len(document):09}" + "".join(members)
    return "1"
