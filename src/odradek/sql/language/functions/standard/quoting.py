"""`format` and `quote_ident`."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.language.functions.limits import check_length
from odradek.sql.language.functions.standard.library import define_formatted, revise, revised_scalars
from odradek.sql.language.functions.standard.strings import quoted_literal
from odradek.sql.language.functions.standard.text_forms import formatter
from odradek.sql.sqlstates import INVALID_PARAMETER, NULL_NOT_ALLOWED, DataError

# The key words of PostgreSQL 15 that cannot be every kind of name.
_KEY_WORDS: Final = """
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case cast char character
    check coalesce collate collation column concurrently constraint create cross current_catalog current_date current_role current_schema
    current_time current_timestamp current_user dec decimal default deferrable desc distinct do else end except exists extract false fetch
    float for foreign freeze from full grant greatest group grouping having ilike in initially inner inout int integer intersect interval
    into is isnull join lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not notnull
    null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary real references returning
    right row select session_user setof similar smallint some substring symmetric table tablesample then time timestamp to trailing treat
    trim true union unique user using values varchar variadic verbose when where window with xmlattributes xmlconcat xmlelement xmlexists
    xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable
"""
_NEEDING_QUOTES: Final = frozenset(_KEY_WORDS.split())
_SPECIFIER: Final = re.compile(r"%%|%(?:(?P<position>[0-9]{1,9})\$)?(?P<left>-*+)(?P<width>[0-9]{0,9})(?P<style>.?)", re.DOTALL)


def _quoted_name(name: str | None) -> str:
    if name is None:
        raise DataError("an SQL identifier must not be null", sqlstate=NULL_NOT_ALLOWED)
    if re.fullmatch(r"[a-z_][a-z0-9_]*", name) and name not in _NEEDING_QUOTES:
        return name
    check_length(len(name) + name.count('"'))
    return '"' + name.replace('"', '""') + '"'


def _styled(style: str, text: str | None) -> str:
    if style == "s":
        return text or ""
    if style == "L":
        return quoted_literal(text)
    if style == "I":
        return _quoted_name(text)
    raise DataError("format() supports %s, %I and %L, with a position and a fixed width", sqlstate=INVALID_PARAMETER)


def _format(template: str | None, *texts: str | None) -> str | None:
    if template is None:
        return None
    position, length = 0, len(template)

    def replacement(specifier: re.Match[str]) -> str:
        nonlocal position, length
        if specifier[0] == "%%":
            return "%"
        position = int(specifier["position"] or position + 1)
        if not 1 <= position <= len(texts):
            raise DataError("too few arguments for format()", sqlstate=INVALID_PARAMETER)
        text = _styled(specifier["style"], texts[position - 1])
        width = int(specifier["width"] or 0)
        length += max(width, len(text))
        check_length(length)
        return text.ljust(width) if specifier["left"] else text.rjust(width)

    return _SPECIFIER.sub(replacement, template)


revise("quote_ident", "text -> text", _quoted_name)
define_formatted("format", "text, any... -> text", formatter, _format, library=revised_scalars)
