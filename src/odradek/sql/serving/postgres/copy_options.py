"""Parses the options of COPY, with or without parentheses."""

from __future__ import annotations

from typing import Final

from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.serving.postgres.wire.copy_formats import CopyOptions
from odradek.sql.serving.postgres.wire.messages import INVALID_VALUE, NOT_SUPPORTED, SYNTAX_ERROR, PostgresError

_WITH_TEXT: Final = ("DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING")
_OPTIONS_BY_FORMAT: Final = {
    "binary": {"FORMAT"},
    "text": {"FORMAT", "HEADER", "DELIMITER", "NULL", "ENCODING"},
    "csv": {"FORMAT", "HEADER", "FORCE_QUOTE", *_WITH_TEXT},
}
_TRUE: Final = ("true", "on", "1")
_CHOICES: Final = {
    "FORMAT": tuple(_OPTIONS_BY_FORMAT),
    "HEADER": (*_TRUE, "false", "off", "0"),
    "ENCODING": ("utf8", "utf-8"),
    "FORCE_QUOTE": ("*",),
}


def copy_options(cursor: Cursor) -> CopyOptions:
    """Read the rest of a statement. Raises PostgresError or SqlError."""
    given = _given_options(cursor)
    for name, choices in _CHOICES.items():
        if name in given and given[name].lower() not in choices:
            raise PostgresError(NOT_SUPPORTED, f"the COPY option {name} must be one of: {', '.join(choices)}")
    format_name = given.get("FORMAT", "text").lower()
    if others := given.keys() - _OPTIONS_BY_FORMAT[format_name]:
        raise PostgresError(NOT_SUPPORTED, f"the COPY option {min(others)} does not apply to the {format_name} format")
    is_csv = format_name == "csv"
    delimiter, null = given.get("DELIMITER", "," if is_csv else "\t").encode(), given.get("NULL", "" if is_csv else "\\N").encode()
    quote = given.get("QUOTE", '"').encode()
    escape = given["ESCAPE"].encode() if "ESCAPE" in given else quote
    if any(len(one) != 1 or one in b"\r\n" for one in (delimiter, quote, escape)):
        raise PostgresError(INVALID_VALUE, "COPY's delimiter, quote and escape must each be one byte, and not a line break")
    is_ambiguous = quote in delimiter + null if is_csv else delimiter in b"\\." or delimiter.isalnum()
    if is_ambiguous or any(one in null for one in (delimiter, b"\r", b"\n")):
        raise PostgresError(INVALID_VALUE, "COPY's delimiter or NULL text conflicts with another character of the format")
    return CopyOptions(format_name, given.get("HEADER", "").lower() in _TRUE, delimiter, null, quote, escape, "FORCE_QUOTE" in given)


def _given_options(cursor: Cursor) -> dict[str, str]:
    cursor.accept("WITH")
    pairs = list(cursor.enclosed(lambda: _option(cursor, is_enclosed=True))) if cursor.at("(") else []
    while cursor.peek().kind != "end" and not cursor.at(";"):
        pairs.append(_option(cursor, is_enclosed=False))
    if len(dict(pairs)) != len(pairs):
        raise PostgresError(SYNTAX_ERROR, "conflicting or redundant COPY options")
    return dict(pairs)


def _option(cursor: Cursor, *, is_enclosed: bool) -> tuple[str, str]:
    name = "FORCE_QUOTE" if cursor.accept("FORCE", "QUOTE") else cursor.take().text.upper()
    if name in ("CSV", "TEXT", "BINARY"):
        return "FORMAT", name
    if name not in _OPTIONS_BY_FORMAT["csv"]:
        hint = f"The options are {', '.join(sorted(_OPTIONS_BY_FORMAT['csv']))}."
        raise PostgresError(NOT_SUPPORTED, f'the COPY option "{name[:80]}" is not supported', hint=hint)
    if name == "HEADER" and not cursor.at("TRUE") and (not is_enclosed or cursor.peek().key in (",", ")")):
        return name, "true"
    cursor.accept("AS")
    value = cursor.take()
    return name, value.unquoted if value.kind in ("string", "quoted") else value.text
