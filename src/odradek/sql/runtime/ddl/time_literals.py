"""Fixes the date and time literals of a plain view at its creation, as PostgreSQL does. The rest runs in the reader's time zone."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from typing import Any, Final

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.standard_casts import ObservedText
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.syntax.expressions import Literal, Node
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.types.sql_types import STRING, TIMESTAMP_TZ, SqlType, nested_types

_YEAR_LAST: Final = re.compile(r"\d[-/]\d\d?[-/]\d{4}")


def texts_with_offsets(query: Query, check: Callable[[Query], object], dialect: Dialect) -> dict[str, str]:
    """Return new texts for the string literals that `check` reads with the session's settings, for `with_texts`."""
    texts = {}
    for key, text in observed_texts(query, check, lambda text: bool(text.inferred and _depends_on_session(text, text.inferred))).items():
        assert text.inferred is not None, "only such a text is wanted"
        value = text_forms.parser(text.inferred, dialect.zone, date_order=dialect.date_order)(text)
        texts[key] = text_forms.formatter(text.inferred, dialect.zone)(value)
    return texts


def observed_texts(query: Query, check: Callable[[Query], object], is_wanted: Callable[[ObservedText], bool]) -> dict[str, ObservedText]:
    """Return the wanted string literals with what `check` has found out about them, by their keys for `with_texts`."""
    observed: dict[str, tuple[ObservedText, Node]] = {}
    check(_map_texts(query, lambda key, text, parent: observed.setdefault(key, (ObservedText(text), parent))[0]))
    # The binder checks only one of several equal expressions, such as those in SELECT and GROUP BY.
    checked = [(text, parent) for text, parent in observed.values() if is_wanted(text)]
    found = {}
    for key, (text, parent) in observed.items():
        if not (text.inferred or text.labels):
            text = next((other for other, around in checked if (other, around) == (text, parent)), text)
        if is_wanted(text):
            found[key] = text
    return found


def _depends_on_session(text: str, sql_type: SqlType) -> bool:
    types = list(nested_types(sql_type))
    has_date = any(nested.base in text_forms.TYPES_WITH_DATE for nested in types)
    return TIMESTAMP_TZ in types or (has_date and _YEAR_LAST.search(text) is not None)


def with_texts(query: Query, texts: Mapping[str, str]) -> Query:
    return _map_texts(query, lambda key, text, _: texts.get(key, text)) if texts else query


def _map_texts(query: Query, change: Callable[[str, str, Node], str]) -> Query:
    """A literal's key has its text and counts the equal ones, because its position differs between a script and its replay."""
    counts: Counter[str] = Counter()

    def visit(value: Any, parent: Node) -> Any:
        if isinstance(value, Literal) and value.type == STRING and isinstance(text := value.value, str):
            counts[text] += 1
            return replace(value, value=change(f"{counts[text]}:{text}", text, parent))
        if isinstance(value, Node):
            return replace(value, **{field.name: visit(getattr(value, field.name), value) for field in fields(value)})
        return tuple([visit(item, parent) for item in value]) if type(value) is tuple else value

    result: Query = visit(query, query)
    return result
