"""Debezium's signals, and the progress of an incremental snapshot that they control. It does no I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.base.java.regex import UNICODE_WORDS, compile_pattern
from odradek.connect.data.database_table import Table

WINDOW_OPEN: Final = "snapshot-window-open"
WINDOW_CLOSE: Final = "snapshot-window-close"
_OFFSET_FIELD: Final = "incremental_snapshot"
_TOPIC_PREFIX: Final = "signal_topic_"


class InvalidSignal(Exception):
    """A signal cannot be applied. It is logged and skipped, because it cannot be removed from the log."""


class Signal(NamedTuple):
    """`data` is a JSON object, or its text."""

    id: str
    type: str
    data: Any

    def fields(self) -> Mapping[str, Any]:
        """The parsed `data`. Raises InvalidSignal."""
        try:
            found = json.loads(self.data) if self.data and isinstance(self.data, str | bytes) else self.data or {}
        except ValueError, RecursionError:
            found = None
        if not isinstance(found, dict):
            raise InvalidSignal("its data is not a JSON object")
        return found


class Request(NamedTuple):
    """A table to read. `condition` is SQL that selects its rows, and `surrogate_key` a unique column for a table without a key."""

    schema: str
    name: str
    condition: str = ""
    surrogate_key: str = ""

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}"


class TopicPosition(NamedTuple):
    """The next offset of the signal topic, and its log history. `rewinds` counts the restores of the topic, after which offsets repeat."""

    rewinds: int = 0
    offset: int = 0
    history: str = ""

    def is_after(self, other: TopicPosition) -> bool:
        return (self.rewinds, self.offset) > (other.rewinds, other.offset)


# A signal with the position after it, or only the position at which reading resumes after a rewind.
TopicSignal = tuple[TopicPosition, Signal | None]


class Progress(NamedTuple):
    """The first of the `requests` was read up to the key `after`, and ends at the key `until`. Keys are the text of `key_columns`.

    The lists are shared between the offsets of records, and are never changed.
    """

    requests: Sequence[Sequence[str]] = ()
    key_columns: Sequence[str] = ()
    after: Sequence[str] = ()
    until: Sequence[str] = ()
    is_paused: bool = False
    topic: TopicPosition = TopicPosition()

    @classmethod
    def of(cls, offset: Mapping[str, Any]) -> Progress:
        """The progress in a source offset."""
        stored = offset.get(_OFFSET_FIELD) or {}
        topic = {name: offset[_TOPIC_PREFIX + name] for name in TopicPosition._fields if _TOPIC_PREFIX + name in offset}
        return cls(**{name: stored[name] for name in cls._fields if name in stored}, topic=TopicPosition(**topic))

    def as_offset(self) -> dict[str, Any]:
        """The fields of a source offset; none while no snapshot runs."""
        offset: dict[str, Any] = {}
        if any(self.topic):
            offset = {_TOPIC_PREFIX + name: value for name, value in self.topic._asdict().items() if value}
        if self.requests:
            keys = {name: list(getattr(self, name)) for name in ("key_columns", "after", "until")}
            offset[_OFFSET_FIELD] = {"requests": self.requests, **keys, "is_paused": self.is_paused}
        return offset

    @property
    def current(self) -> Request | None:
        """The table that is being read."""
        return Request(*self.requests[0]) if self.requests else None

    def with_requests(self, requests: Sequence[Sequence[str]], *, restarts: bool) -> Progress:
        """`restarts` forgets the keys, because the first request is a new one."""
        changed = self._replace(requests=[list(one) for one in requests], is_paused=self.is_paused and bool(requests))
        return changed._replace(key_columns=(), after=(), until=()) if restarts else changed


def executed(progress: Progress, fields: Mapping[str, Any], tables: Sequence[Table]) -> Progress:
    """The progress after `execute-snapshot`. A table that is being read is queued again. Raises InvalidSignal."""
    _require_incremental(fields)
    patterns = _patterns(fields)
    matched = list(dict.fromkeys(table for pattern in patterns for table in tables if _matches(pattern, table.schema, table.name)))
    if not matched:
        raise InvalidSignal("data-collections matches no captured table")
    surrogate_key = _text(fields, "surrogate-key")
    added = [list(Request(table.schema, table.name, _condition(fields, table), surrogate_key)) for table in matched]
    return progress.with_requests([*progress.requests, *(one for one in added if one not in progress.requests[1:])], restarts=False)


def stopped(progress: Progress, fields: Mapping[str, Any]) -> Progress:
    """The progress after `stop-snapshot`, which stops all tables if it names none. Raises InvalidSignal."""
    _require_incremental(fields)
    patterns = _patterns(fields)
    kept = [one for one in progress.requests if patterns and not any(_matches(pattern, one[0], one[1]) for pattern in patterns)]
    return progress.with_requests(kept, restarts=kept[:1] != list(progress.requests[:1]))


def _require_incremental(fields: Mapping[str, Any]) -> None:
    if (kind := _text(fields, "type").lower()) not in ("", "incremental"):
        raise InvalidSignal(f"the snapshot type {kind} is not supported; use incremental")


def _text(fields: Mapping[str, Any], name: str) -> str:
    found = fields.get(name) or ""
    if not isinstance(found, str):
        raise InvalidSignal(f"{name} is not a string")
    return found.strip()


def _patterns(fields: Mapping[str, Any]) -> list[str]:
    found = fields.get("data-collections") or []
    if not isinstance(found, list) or not all(isinstance(one, str) for one in found):
        raise InvalidSignal("data-collections is not an array of strings")
    return [one.strip() for one in found]


def _matches(pattern: str, schema: str, name: str) -> bool:
    """A pattern is a regular expression, or a name whose parts may be in double quotes."""
    if pattern.replace('"', "") == f"{schema}.{name}":
        return True
    try:
        return compile_pattern(pattern, UNICODE_WORDS + "i").fullmatch(f"{schema}.{name}") is not None
    except re.error as error:
        raise InvalidSignal(f"{pattern} is not a valid regular expression: {error.msg}") from None


def _condition(fields: Mapping[str, Any], table: Table) -> str:
    conditions = fields.get("additional-conditions") or []
    if not isinstance(conditions, list) or not all(isinstance(one, dict) and _text(one, "data-collection") for one in conditions):
        raise InvalidSignal("additional-conditions is not an array of objects with data-collection and filter")
    filters = (_text(one, "filter") for one in conditions if _matches(_text(one, "data-collection"), table.schema, table.name))
    # Debezium 2.3 and older have one condition for all tables.
    return next(filters, _text(fields, "additional-condition"))
