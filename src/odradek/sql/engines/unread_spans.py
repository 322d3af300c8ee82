"""Notes in a task's offset metadata which records it could not read, so that every server can name them, also after a restart.

    "sql:unread 1 5f1c09aa77b2 20 20 - -": 1

This *span* has one record: reader 1 failed at offset 20 of the topic with that id. The last two fields are the time from which the record
cannot affect the result, and the digest of a table's key. A span is *open* until a decision covers it or that time has come.
Servers evaluate that when they read the metadata, so a decision takes effect without the task.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.client import TopicPartition
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.skips import RecordRange, SkipSubject, short_topic_id

SPAN_PREFIX: Final = "sql:unread "
# The number of unreadable records that are no longer in a span, or never were.
OMITTED: Final = "sql:omitted"
UNREADABLE_RECORDS: Final = "Records that cannot be read and were skipped"
# Brokers limit the size of the metadata. Further records widen a span.
SPANS_MAX: Final = 20
_EMPTY: Final = "-"
_NAMED_MAX: Final = 5


class Span(NamedTuple):
    """Some of the records from `first` to `last` are unreadable, including those two."""

    reader: str
    topic_id: str
    first: int
    last: int
    expiry_ms: int | None = None
    key: str = ""

    @property
    def name(self) -> str:
        return SPAN_PREFIX + " ".join(_EMPTY if part in ("", None) else str(part) for part in self)

    @staticmethod
    def parse(name: str) -> Span:
        parts = ("" if part == _EMPTY else part for part in name.removeprefix(SPAN_PREFIX).split(" "))
        reader, topic_id, first, last, expiry, key = parts
        return Span(reader, topic_id, int(first), int(last), int(expiry) if expiry else None, key)

    def joined(self, other: Span) -> Span:
        expiry_ms = None if self.expiry_ms is None or other.expiry_ms is None else max(self.expiry_ms, other.expiry_ms)
        key = self.key if self.key == other.key else ""
        return Span(self.reader, self.topic_id, min(self.first, other.first), max(self.last, other.last), expiry_ms, key)


class OpenSpan(NamedTuple):
    subject: SkipSubject
    records: RecordRange
    record_count: int
    name: str


def spans_in(values: Mapping[str, int]) -> Iterator[Span]:
    return (Span.parse(name) for name in list(values) if name.startswith(SPAN_PREFIX))


def spanned_count(values: Mapping[str, int]) -> int:
    return sum(count for name, count in values.items() if name.startswith(SPAN_PREFIX))


def is_open(span: Span, partition: int, subject: SkipSubject, catalog: Catalog, clock_ms: int) -> bool:
    if span.expiry_ms is not None and span.expiry_ms <= clock_ms:
        return False
    return not catalog.skips(subject).covers(span.topic_id, RecordRange(partition, span.first, span.last))


def open_spans(
    tasks: Iterable[tuple[int, Mapping[str, int]]], subjects: Mapping[str, SkipSubject], catalog: Catalog, clock_ms: int = 0
) -> list[OpenSpan]:
    """`tasks` has partition numbers with their metadata. `subjects` lacks the readers of a query's earlier definitions."""
    found: dict[tuple[int, str], OpenSpan] = {}
    for partition, values in tasks:
        for span in spans_in(values):
            subject = subjects.get(span.reader)
            if subject is not None and is_open(span, partition, subject, catalog, clock_ms):
                records = RecordRange(partition, span.first, span.last)
                if (source := catalog.source_of(subject)) is not None:
                    subject = subject._replace(name=source.name)
                found[partition, span.name] = OpenSpan(subject, records, values[span.name], span.name)
    return sorted(found.values())


def describe_spans(spans: Sequence[OpenSpan], reason_of: Callable[[Sequence[OpenSpan]], str]) -> list[str]:
    """Return one message for each subject, with the statement that accepts the omission of its records."""
    by_subject: defaultdict[SkipSubject, dict[RecordRange, OpenSpan]] = defaultdict(dict)
    for span in spans:
        # Two readers of one stream usually fail on the same records.
        by_subject[span.subject][span.records] = span
    messages = []
    for subject, by_range in by_subject.items():
        count = sum(span.record_count for span in by_range.values())
        locations = "; ".join(map(_location, list(by_range)[:_NAMED_MAX])) + "; ..." * (len(by_range) > _NAMED_MAX)
        parts = f"{UNREADABLE_RECORDS}: {count:,}, in {subject.sql_name} ({locations}).", reason_of(list(by_range.values()))
        messages.append(" ".join([*filter(None, parts), subject.remedy(by_range)]))
    return messages


def _location(records: RecordRange) -> str:
    offsets = f"offset {records.first}" if records.first == records.last else f"offsets {records.first} to {records.last}"
    return f"partition {records.partition}, {offsets}"


@dataclass
class SkipControl:
    """What a server gives the tasks of one query. They use it in any thread. Without a server, no omission is accepted."""

    current_catalog: Callable[[], Catalog] = Catalog
    topic_ids: dict[TopicPartition, str] = field(default_factory=dict)
    # The offset metadata of the task that has started last for each partition, including what it has yet to commit.
    metadata: dict[TopicPartition, MutableMapping[str, int]] = field(default_factory=dict)

    def on_task_start(self, topic_ids: Mapping[TopicPartition, str], offset_metadata: MutableMapping[str, int]) -> None:
        for partition, topic_id in topic_ids.items():
            self.topic_ids[partition] = short_topic_id(topic_id)
            self.metadata[partition] = offset_metadata


@final
class SpanWriter:
    """Notes the unreadable records of one reader in one task."""

    def __init__(self, control: SkipControl, values: MutableMapping[str, int], reader: str, subject: SkipSubject, partition: int) -> None:
        self._control, self._values = control, values
        self._reader, self._subject, self._partition = reader, subject, partition

    def add(self, offset: int, *, expiry_ms: int | None = None, key: str = "", clock_ms: int = 0) -> bool:
        """Return whether the record makes the result wrong. All tasks must have passed `clock_ms`."""
        topic_id = self._control.topic_ids.get(TopicPartition(self._subject.topic, self._partition), "")
        span, values = Span(self._reader, topic_id, offset, offset, expiry_ms, key), self._values
        if not self._is_open(span, clock_ms):
            self._count_omitted(1)
            return False
        count = 1
        if self._is_full():
            self._remove_closed(clock_ms)
        if self._is_full() and (own := self.spans()):
            neighbor = max(own, key=lambda known: (known.key == key, known.last))
            span, count = neighbor.joined(span), count + values.pop(neighbor.name)
        # A query that runs at least once can read a record again.
        values[span.name] = count
        return True

    def remove_key(self, key: str) -> None:
        """A later record has replaced those with this key."""
        for span in self.spans():
            if span.key == key:
                self._count_omitted(self._values.pop(span.name))

    def spans(self) -> list[Span]:
        return [span for span in spans_in(self._values) if span.reader == self._reader]

    def _is_open(self, span: Span, clock_ms: int) -> bool:
        return is_open(span, self._partition, self._subject, self._control.current_catalog(), clock_ms)

    def _is_full(self) -> bool:
        return sum(name.startswith(SPAN_PREFIX) for name in self._values) >= SPANS_MAX

    def _remove_closed(self, clock_ms: int) -> None:
        for span in self.spans():
            if not self._is_open(span, clock_ms):
                self._count_omitted(self._values.pop(span.name))

    def _count_omitted(self, count: int) -> None:
        self._values[OMITTED] = self._values.get(OMITTED, 0) + count
