"""Compares ISO times that are stored as text by the instant that they name.

Each value is mapped on its own, so no result depends on a sample. Other text is its own key. Results keep the original spelling.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from odradek.sql.language.functions.iso_time import SORTABLE_PATTERN

_PARTS: Final = f"regexp_extract(t, '^{SORTABLE_PATTERN}$', ['day', 'clock', 'seconds', 'fraction', 'sign', 'hours', 'minutes'])"
_LOCAL: Final = "TRY_CAST(p.day || ' ' || p.clock || ':' || lpad(p.seconds, 2, '0') AS TIMESTAMP)"
_OFFSET: Final = "to_minutes((p.sign || '0' || p.hours)::INT * 60 + (p.sign || '0' || p.minutes)::INT)"
_IN_UTC: Final = "CASE WHEN year(u) BETWEEN 1 AND 9999 THEN strftime(u, '%Y-%m-%dT%H:%M:%S.') || rpad(p.fraction, 9, '0') END"
# The same function as `iso_time.sortable_time`. The second case is a shortcut for the usual format.
MACRO: Final = rf"""CREATE TEMP MACRO sortable_time(t) AS CASE
    WHEN strlen(t) < 16 OR NOT contains(t, ':') THEN t
    WHEN regexp_full_match(t, '[1-9]\d\d\d-\d\d-\d\dT([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{{1,9}})?Z?') AND TRY_CAST(t AS DATE) IS NOT NULL
    THEN substr(t, 1, 19) || '.' || rpad(replace(substr(t, 21), 'Z', ''), 9, '0')
    WHEN regexp_full_match(t, '{SORTABLE_PATTERN}')
    THEN coalesce(list_transform([{_PARTS}], lambda p: list_transform([{_LOCAL} - {_OFFSET}], lambda u: {_IN_UTC})[1])[1], t)
    ELSE t END"""


def once(text: str, body: Callable[[str], str]) -> str:
    """Evaluate an expression once, however often `body` uses it."""
    return body(text) if text.isidentifier() else f"list_transform([{text}], lambda v: {body('v')})[1]"


def sortable(text: str) -> str:
    return once(text, "sortable_time({})".format)


def by_time(text: str, aggregate: Callable[[str], str], key: Callable[[str], str] = sortable) -> str:
    """Apply an aggregate that picks one of its values by their order."""
    pair = once(text, lambda one: f"CASE WHEN {one} IS NOT NULL THEN struct_pack(k := {key(one)}, t := {one}) END")
    return f"struct_extract({aggregate(pair)}, 't')"


def spelling(key: str, column: str) -> str:
    """Return the aggregate that shows a group's key. It holds nothing for other text, because such states cannot spill."""
    return f"CASE WHEN {key} IS NOT NULL THEN coalesce(min(CASE WHEN {column} <> {key} THEN {column} END), {key}) END"


def distinct_rows(columns: Sequence[str], keys: Sequence[str]) -> tuple[str, str]:
    """Return the select list and the final clause that keep one row for each value of the keys."""
    items = (one if one == key else f"{spelling(key, one)} AS {one}" for one, key in zip(columns, keys, strict=True))
    return ", ".join(items), f"GROUP BY {', '.join(keys)}"


def set_operation(operator: str, is_distinct: bool, parts: Sequence[str], columns: Sequence[str], keys: Sequence[str]) -> str:
    """Write UNION, INTERSECT or EXCEPT for rows that are equal if their keys are."""
    if operator == "UNION":
        items, clause = distinct_rows(columns, keys)
        return f"SELECT {items} FROM ({' UNION ALL '.join(parts)}) {clause}"
    window = f"PARTITION BY {', '.join(keys)}"
    counts = [f"count(*) FILTER (WHERE part = {index}) OVER ({window})" for index in range(1, len(parts))]
    number = f"row_number() OVER ({window} ORDER BY part)"
    test = f"{number} <= least({', '.join(counts)})" if operator == "INTERSECT" else f"{number} > {' + '.join(counts)}"
    rows = " UNION ALL ".join(f"SELECT *, {index} AS part FROM ({part})" for index, part in enumerate(parts))
    return f"SELECT {', '.join(columns)} FROM ({rows}) QUALIFY part = 0 AND {test}" + f" AND {number} = 1" * is_distinct
