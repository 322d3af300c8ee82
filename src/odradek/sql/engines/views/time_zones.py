"""Detects that the time zone rules of a view have changed. A row would then be removed from another bucket than it was added to."""

from __future__ import annotations

import re
import zoneinfo
from bisect import bisect_left
from collections.abc import Iterator, MutableMapping
from contextlib import suppress
from datetime import UTC
from functools import lru_cache
from importlib import metadata
from pathlib import Path
from typing import Final
from zlib import crc32

from odradek.base.java.calendar import DAY_MS, offset_ms, time_zone
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.engines.views.problems import ZONES_CHANGED
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.expressions.time_units import is_time_column
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal, walk
from odradek.sql.language.types.sql_types import STRING, TIMESTAMP_TZ, nested_types

_CHECKSUM: Final = "view:zones"
# The zones in parsed text have a separate checksum, because the stored one of an existing view does not cover them.
_PARSED_CHECKSUM: Final = "view:parsed-zones"
_QUOTED_TEXT: Final = re.compile(r"'[^']*'")
_ZONE_NAME_LETTERS: Final = frozenset("Vz")
_FIRST_ZONE_ARGUMENT: Final = {"CONVERT_TZ": 1, "FORMAT_TIMESTAMP": 2, "PARSE_TIMESTAMP": 2, "TIMESTAMPTOSTRING": 2, "STRINGTOTIMESTAMP": 2}
_WEEK_MS: Final = 7 * DAY_MS
# Distributions package the rules before 1970 differently, and later rules repeat those of 2037.
_WEEK_STARTS_MS: Final = range(0, 68 * 365 * DAY_MS, _WEEK_MS)


def check_zone_rules(plan: ViewPlan, functions: Functions, offset_metadata: MutableMapping[str, int]) -> None:
    """Record a permanent fault if a task has committed its offsets under other rules."""
    for name, zones in ((_CHECKSUM, _zone_arguments(plan, functions)), (_PARSED_CHECKSUM, _parsed_zones(plan))):
        rules = [_transitions(str(zone.value)) if isinstance(zone, Literal) else _database_version() for zone in zones]
        checksum = crc32(repr(rules).encode())
        if rules and offset_metadata.setdefault(name, checksum) != checksum:
            offset_metadata[ZONES_CHANGED] = 1


def _zone_arguments(plan: ViewPlan, functions: Functions) -> Iterator[Expression]:
    """The zones that apply to rows which can be removed."""
    session_zone = functions.dialect.zone if semantics_of(functions).uses_session_zone else UTC
    for node in _nodes_of_removable_rows(plan):
        if isinstance(node, FunctionCall) and node.name in _FIRST_ZONE_ARGUMENT:
            yield from node.arguments[_FIRST_ZONE_ARGUMENT[node.name] :]
        elif isinstance(node, FunctionCall) and node.name in ("TIMEZONE", "DATE_TRUNC"):
            yield from node.arguments[:1] if node.name == "TIMEZONE" else node.arguments[2:]
        if session_zone is not UTC and _is_instant(node):
            yield Literal(str(session_zone), STRING)


def _nodes_of_removable_rows(plan: ViewPlan) -> Iterator[Expression]:
    for step in plan.steps:
        removable_inputs = [rows for rows in step.inputs if not rows.is_append_only]
        for rows in removable_inputs:
            for flow in rows.flows:
                for stage in flow.stages:
                    yield from walk(stage.expression)


def _parsed_zones(plan: ViewPlan) -> Iterator[Expression]:
    """A literal for each zone that the query appends to the text of a `timestamptz`, and each call that can parse any zone's name.

    The cast of a plain column is not included. Such text rarely names a zone, and each update of the rules would fail the view.
    """
    for node in _nodes_of_removable_rows(plan):
        if isinstance(node, FunctionCall) and node.name in ("PARSE_TIMESTAMP", "STRINGTOTIMESTAMP"):
            pattern = node.arguments[1]
            if not isinstance(pattern, Literal) or _ZONE_NAME_LETTERS.intersection(_QUOTED_TEXT.sub("", str(pattern.value))):
                yield node
        elif isinstance(node, Cast) and node.type == TIMESTAMP_TZ:
            words = [word for part in walk(node) if isinstance(part, Literal) for word in str(part.value).split()]
            yield from (Literal(word, STRING) for word in words if "/" in word)


def _is_instant(node: Expression) -> bool:
    """Whether an expression has a `timestamptz`, or can make one from other values."""
    if isinstance(node, FunctionCall):
        return node.name in ("TO_TIMESTAMP", "FROM_UNIXTIME", "MAKE_TIMESTAMPTZ", "DATE_TRUNC", "TIMEZONE")
    return is_time_column(node) or (isinstance(node, Variable | Cast) and TIMESTAMP_TZ in nested_types(node.type))


@lru_cache(maxsize=64)
def _transitions(name: str) -> list[tuple[int, int]]:
    """The times at which a zone's offset changes, with the new offsets. Unlike its file, these are equal on all systems."""
    try:
        zone = time_zone(name)
    except ValueError:
        return []
    found = [(0, offset_ms(0, zone))]

    def has_changed(ms: int) -> bool:
        return offset_ms(ms, zone) != found[-1][1]

    for start_ms in _WEEK_STARTS_MS:
        if has_changed(start_ms + _WEEK_MS):
            change_ms = start_ms + bisect_left(range(start_ms, start_ms + _WEEK_MS), True, key=has_changed)
            found.append((change_ms, offset_ms(change_ms, zone)))
    return found


def _database_version() -> str:
    """A zone that comes from a column can be any zone. As in `zoneinfo`, the system's database precedes the package."""
    for directory in zoneinfo.TZPATH:
        with suppress(OSError), Path(directory, "tzdata.zi").open(encoding="utf-8") as rules:
            return rules.readline()
    return metadata.version("tzdata")
