"""Records as tasks receive and produce them, and as applications see them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, Protocol, TypeAlias, TypeVar, final

from odradek.client import Header

K = TypeVar("K")
V = TypeVar("V")


class RawRecord(Protocol):
    """A record as read from a topic. The client's `ConsumerRecord` fits."""

    @property
    def topic(self) -> str: ...
    @property
    def partition(self) -> int: ...
    @property
    def offset(self) -> int: ...
    @property
    def timestamp_ms(self) -> int: ...
    @property
    def key(self) -> bytes | None: ...
    @property
    def value(self) -> bytes | None: ...
    @property
    def headers(self) -> Sequence[Header]: ...


@final
class RunIterator[R: RawRecord](Iterator[R]):
    """Iterates over a run of records, unless `remaining_records` takes all of it first."""

    def __init__(self, run: Sequence[R]) -> None:
        self._run = run
        self._iterator: Iterator[R] | None = None

    def __next__(self) -> R:
        if self._iterator is None:
            self._iterator = iter(self._run)
        return next(self._iterator)

    def take_all(self) -> Sequence[R]:
        if self._iterator is not None:
            return list(self._iterator)
        self._iterator = iter(())
        return self._run


def remaining_records(records: Iterator[RawRecord]) -> Sequence[RawRecord]:
    """Exhaust the iterator. A run that creates its records on demand stays as it is."""
    return records.take_all() if isinstance(records, RunIterator) else list(records)


# Topic, partition (None: the producer chooses), key, value, timestamp, headers, and the input record that caused the output.
# It is a plain tuple because a task creates one for each result.
OutputRecord: TypeAlias = tuple[str, int | None, bytes | None, bytes | None, int, Sequence[Header], RawRecord | None]


class RecordMetadata(NamedTuple):
    """The optional third argument of an operator's function. Topic, partition and offset are None in a punctuator."""

    timestamp: int
    headers: Sequence[Header]
    topic: str | None
    partition: int | None
    offset: int | None


@dataclass(slots=True)
class Record(Generic[K, V]):
    """A deserialized record. The timestamp is in milliseconds."""

    key: K
    value: V
    timestamp: int
    headers: Sequence[Header] = ()


class Windowed(NamedTuple, Generic[K]):
    """The key of a windowed result. A tumbling or hopping window excludes `end`; a sliding or session window includes it."""

    key: K
    start: int
    end: int
