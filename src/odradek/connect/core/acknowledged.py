"""Tracks the committable source offsets: a record's offset once it and all earlier records are acknowledged (`SubmittedRecords.java`)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol, final

from odradek.base.json_value import compact_json

Fields = Mapping[str, Any]
Moved = Mapping[bytes, tuple[Fields, Fields]]


class Sent(Protocol):
    """One or more records in flight."""

    @property
    def is_done(self) -> bool: ...

    @property
    def error(self) -> Exception | None: ...


@final
@dataclass(slots=True)
class _Waiting:
    partition: Fields
    offset: Fields
    # None for a record that was deliberately skipped.
    sent: Sent | None


@final
@dataclass(slots=True)
class Acknowledged:
    """The pending records of each source partition, in send order."""

    _waiting: dict[bytes, deque[_Waiting]] = field(default_factory=dict)
    _moved: dict[bytes, tuple[Fields, Fields]] = field(default_factory=dict)
    # Most sources use the same partition for consecutive records.
    _last: tuple[Fields, deque[_Waiting]] | None = None

    def add(self, partition: Fields, offset: Fields, sent: Sent | None) -> None:
        if self._last is None or self._last[0] is not partition:
            self._last = partition, self._waiting.setdefault(compact_json(partition), deque())
        self._last[1].append(_Waiting(partition, offset, sent))

    def leave_out(self, sent: Sent) -> None:
        """Let the offset advance past a record that could not be written."""
        for waiting in self._waiting.values():
            for one in waiting:
                if one.sent is sent:
                    one.sent = None

    def settle(self) -> None:
        """Release acknowledged records. Otherwise a task could retain millions of them in the minute between two offset commits."""
        for key, waiting in self._waiting.items():
            arrived: _Waiting | None = None
            while waiting and (waiting[0].sent is None or (waiting[0].sent.is_done and waiting[0].sent.error is None)):
                arrived = waiting.popleft()
            if arrived is not None:
                self._moved[key] = arrived.partition, arrived.offset

    def oldest(self) -> Sent | None:
        """A delivery that holds back the offset of its partition."""
        self.settle()
        return next((waiting[0].sent for waiting in self._waiting.values() if waiting), None)

    def receipt(self) -> Callable[[], bool]:
        """Return a function that reports whether all records so far have been acknowledged."""
        newest = [(waiting, waiting[-1]) for waiting in self._waiting.values() if waiting]

        def is_delivered() -> bool:
            self.settle()
            return not any(record is last for waiting, last in newest for record in waiting)

        return is_delivered

    def moved(self) -> Moved:
        """Return the latest acknowledged offset of each partition that has advanced since it was last stored."""
        self.settle()
        self._waiting = {key: waiting for key, waiting in self._waiting.items() if waiting}
        self._last = None
        return dict(self._moved)

    def stored(self, moved: Moved) -> None:
        """Mark these offsets as durably stored."""
        self._moved = {key: place for key, place in self._moved.items() if moved.get(key) is not place}
