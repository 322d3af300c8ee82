"""The ordered store that all steps of a task share. Steps read and write it in batches, so it has no cache."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import compress
from typing import Final, final

from odradek.changes.commits import sequencer
from odradek.sql.engines.views.encoding import END, pack, unpack
from odradek.sql.engines.views.large_entries import LargeEntries, restore
from odradek.streams.records import RawRecord
from odradek.streams.stores.backend import Backend
from odradek.streams.stores.store import StateStore, StoreContext, StoreSpec

_ONE: Final = pack(1)


class TaskSection(IntEnum):
    """The sections that belong to no step. Their step number is 0."""

    FORMAT = 0
    PROGRESS = 1
    SOURCE_STARTS = 2
    PIECES = 10
    OVERSIZED_ROWS = 11
    SEQUENCER = sequencer.STATE_SECTION
    QUEUED = sequencer.QUEUED_SECTION
    FINISHED = sequencer.FINISHED_SECTION
    FINISHED_ORDER = sequencer.FINISHED_ORDER_SECTION
    GATE = 16
    HELD_ROWS = 17
    # Only release 0.5 has written this one.
    LOADS = 18
    UNWRITABLE_ROWS = 19
    UNPUBLISHED_KEYS = 20
    WATERMARKS = 30


@final
class Section:
    """The entries of one purpose. All keys start with `prefix`, which the caller adds. To write, set a key of `writes`; None deletes."""

    def __init__(self, prefix: bytes, backend: Backend, unlogged: dict[bytes, bytes | None] | None = None) -> None:
        self.prefix = prefix
        self.writes: dict[bytes, bytes | None] = {}
        self._backend = backend
        self._unlogged = unlogged

    def synced(self) -> Backend:
        """Apply the writes, and return the backend for reading."""
        if self.writes:
            self._backend.write(self.writes.items())
            if self._unlogged is not None:
                self._unlogged.update(self.writes)
            self.writes.clear()
        return self._backend

    def get(self, key: bytes) -> bytes | None:
        return self.writes[key] if key in self.writes else self._backend.get(key)

    def get_many(self, keys: Iterable[bytes]) -> dict[bytes, bytes]:
        return self.synced().get_many(list(keys))

    def add_weights(self, deltas: Mapping[bytes, int]) -> dict[bytes, int]:
        """In a section whose values are weights, add to them. Return the new weights."""
        weights = dict(deltas)
        for key, value in self.get_many(deltas).items():
            weights[key] += unpack(value)
        self.writes.update({key: _ONE if weight == 1 else pack(weight) if weight else None for key, weight in weights.items()})
        return weights

    def add_missing(self, keys: Collection[bytes]) -> list[int]:
        """In a section whose weights never fall, give each missing key the weight 1. Return 1 for those keys, and 0 for the others.

        Nothing depends on a higher weight there, so a repeated key is neither written nor logged.
        """
        stored = self.get_many(keys)
        added = [0 if key in stored else 1 for key in keys]
        self.writes.update(dict.fromkeys(compress(keys, added), _ONE))
        return added

    def first_positive(self, prefixes: Sequence[bytes], count: int) -> list[dict[bytes, int]]:
        """In a section whose values are weights, return for each prefix its first entries whose weight is positive."""
        backend = self.synced()
        results: list[dict[bytes, int]] = []
        for prefix, first_page in zip(prefixes, backend.scan_each([(prefix, prefix + END) for prefix in prefixes], count), strict=True):
            found: dict[bytes, int] = {}
            page, limit = first_page, count
            while True:
                found.update({key: weight for key, value in page if (weight := 1 if value == _ONE else unpack(value)) > 0})
                if len(page) < limit or len(found) == count:
                    break
                limit = count - len(found)
                page = backend.scan(page[-1][0] + b"\0", prefix + END, limit)
            results.append(found)
        return results


@dataclass(kw_only=True, eq=False)
class ViewStateSpec(StoreSpec):
    kind = "view"
    record_bytes_max: Callable[[], int]

    def open(self, context: StoreContext) -> ViewState:
        return ViewState(self.name, context, self.record_bytes_max())


@final
class ViewState(StateStore):
    """Only the last write of a key between two flushes reaches the changelog."""

    def __init__(self, name: str, context: StoreContext, record_bytes_max: int) -> None:
        super().__init__(name)
        self._context, self._record_bytes_max = context, record_bytes_max
        self._large: LargeEntries | None = None
        self._sections: list[Section] = []
        self._unlogged: dict[bytes, bytes | None] = {}

    def section(self, step: int, purpose: int) -> Section:
        prefix = pack(step) + pack(purpose)
        self._sections.append(Section(prefix, self._context.backend.part(prefix), self._unlogged))
        return self._sections[-1]

    def restore(self, records: Iterable[RawRecord]) -> None:
        restore(self._context.backend, [(record.key, record.value) for record in records if record.key is not None])
        self._large = None

    def flush(self) -> bool:
        for section in self._sections:
            section.synced()
        if not self._unlogged:
            return False
        self._large = self._large or LargeEntries(self._context.backend.part(END), self._record_bytes_max)
        task, topic = self._context.task, self._context.topic
        partition, now_ms = task.partition, task.now_ms()
        task.output.extend([(topic, partition, key, value, now_ms, (), None) for key, value in self._large.records(self._unlogged)])
        self._unlogged.clear()
        return True
