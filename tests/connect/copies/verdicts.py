"""Compares a copy with its table, and decides whether a difference is reported, silent or listed."""

import re
import tomllib
from collections import Counter
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from tests.connect.copies.columns import TEXT, comparable, decoded

RULES = tomllib.loads((Path(__file__).parents[3] / "tools" / "copy_differences.toml").read_text())
# After only these steps, a copy has no reason to warn.
HARMLESS = {"start", "write", "pause", "compaction", "add-column"}


class Verdict(NamedTuple):
    copy: str
    # equal, equal but warned, false alarm, reported, silent, stalled or source failed
    outcome: str
    # The name of the listed difference, if there is one.
    listed: str = ""
    difference: str = ""
    messages: tuple[str, ...] = ()

    @property
    def is_accepted(self):
        return self.outcome.startswith("equal") or bool(self.listed)


def comparable_rows(rows, columns):
    """A multiset of rows. A column that a copy lacks equals a column of nulls."""
    return Counter(
        frozenset((name, comparable(decoded(one, columns.get(name, TEXT)))) for name, one in row.items() if one is not None) for row in rows
    )


def _as_declared(rows, declared, missing):
    """A SQL table has only the columns that it declares, and its times have milliseconds."""

    def truncated(value):
        return value.replace(microsecond=value.microsecond // 1_000 * 1_000) if isinstance(value, datetime) else value

    return rows if declared is None else [{name: truncated(row.get(name, missing)) for name in declared} for row in rows]


def _describe(expected, found):
    missing, extra = list((expected - found).elements()), list((found - expected).elements())
    pairs = [(one - other, other - one) for one in missing or [frozenset()] for other in extra or [frozenset()]]
    table, copy = ({name: text[:30] for name, text in sorted(cells)} for cells in min(pairs, key=lambda pair: len(pair[0] | pair[1])))
    return f"{len(missing)} rows are missing and {len(extra)} are extra; the table has {table} and the copy {copy}"


class Oracle:
    def __init__(self, history, rows, columns, facts):
        self._history, self._rows, self._columns, self._facts = history, rows, columns, facts
        # The tables that all events describe, and those that the topic still has.
        self.event_rows, self.remaining_rows = [], []
        self.source_failure = None
        # The types of dropped and renamed columns, which old events still have.
        self.former_columns = {}

    def judge(self, copy, reading, declared=None, *, is_stalled=False):
        columns = self.former_columns | (declared or {}) | self._columns
        messages = tuple(one for one in reading.messages if not any(re.search(pattern, one) for pattern in RULES["not_reports"]))
        expected = comparable_rows(_as_declared(self._rows, declared, ("gone",)), columns)
        found = comparable_rows(reading.rows or [], columns)
        is_harmless = {step.kind for step in self._history.steps} <= HARMLESS
        if found == expected:
            return Verdict(copy, "equal" if not messages else "false alarm" if is_harmless else "equal but warned", messages=messages)
        others = {"equals its events": self.event_rows, "equals the remaining events": self.remaining_rows}
        facts = self._facts | {
            fact for fact, rows in others.items() if found == comparable_rows(_as_declared(rows, declared, None), columns)
        }
        if any(row.keys() - self._columns.keys() for row in reading.rows or ()):
            # A new sink also creates the columns of old events.
            facts.add("column gone")
        outcome = "reported" if messages else "stalled" if is_stalled else "silent"
        if self.source_failure:
            facts |= {"equals its events or warns"} if messages or "equals its events" in facts else set()
            outcome, messages = "source failed", (self.source_failure,)
        listed = "" if is_harmless else _listed(copy, outcome, facts, "\n".join(messages))
        return Verdict(copy, outcome, listed, _describe(expected, found), messages)


def _listed(copy, outcome, facts, text):
    for rule in RULES["difference"]:
        applies = rule["outcome"] == outcome and copy in rule.get("copies", [copy]) and facts.issuperset(rule.get("facts", ()))
        if applies and re.search(rule.get("message", ""), text):
            return rule["name"]
    return ""
