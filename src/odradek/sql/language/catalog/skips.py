"""Which unreadable records a result may lack.

    ALTER STREAM clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 20);
    ALTER STREAM clicks SET (ON_ERROR = 'SKIP');

The columns decide what is readable, so a decision belongs to one stream or table, or else to the topic for the queries that name it.
It never drops a record that can be read. An offset comes with its topic's id, because a recreated topic uses the offset again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from odradek.sql.language.syntax.formatting import string_literal
from odradek.sql.language.syntax.sql_names import sql_name, sql_relation
from odradek.sql.language.types.sql_types import backquoted
from odradek.streams.records import RawRecord

# Its relations list the skipped records of the stream, table or topic with the same name.
SKIPPED_SCHEMA: Final = "SKIPPED_RECORDS"
RANGES_MAX: Final = 1_000
# A printed statement with more ranges has one for each partition instead.
_PRINTED_RANGES_MAX: Final = 20
_TOPIC_ID_LENGTH: Final = 12


class RecordRange(NamedTuple):
    """The offsets from `first` to `last`, both included."""

    partition: int
    first: int
    last: int

    def __str__(self) -> str:
        return f"PARTITION {self.partition} OFFSET {self.first}" + (f" TO {self.last}" if self.last > self.first else "")


@dataclass(frozen=True)
class Skips:
    """`ranges` are merged, and apply to the topic with this `short_topic_id`."""

    topic_id: str = ""
    ranges: tuple[RecordRange, ...] = ()
    # ON_ERROR = 'SKIP', for the topic with that id or for any.
    covers_topic: bool = False
    covers_any_topic: bool = False

    def covers(self, topic_id: str, records: RecordRange) -> bool:
        if self.covers_any_topic:
            return True
        if topic_id != self.topic_id:
            return False
        return self.covers_topic or any(
            known.partition == records.partition and known.first <= records.first and records.last <= known.last for known in self.ranges
        )

    def of_topic(self, topic_id: str) -> Skips:
        """The decisions that apply to the topic with this id."""
        return self if topic_id == self.topic_id else Skips(topic_id)


class SkipSubject(NamedTuple):
    """What ALTER names. The name of a TOPIC is `topic`."""

    kind: Literal["STREAM", "TABLE", "TOPIC"]
    name: str
    topic: str

    @property
    def sql_name(self) -> str:
        if self.kind != "TOPIC":
            return sql_relation(self.name)
        return self.name if self.name == sql_name(self.name.upper()) else backquoted(self.name)

    def remedy(self, records: Collection[RecordRange]) -> str:
        """Explain how to get a result without these unreadable records."""
        ranges = merged(records)
        if len(ranges) > _PRINTED_RANGES_MAX:
            ranges = _by_partition(ranges)
        is_topic = self.kind == "TOPIC"
        alter = f"ALTER {self.kind} {string_literal(self.name) if is_topic else self.sql_name}"
        actor = "a user with Alter on the topic" if is_topic else f"the owner of the {self.kind.lower()}"
        # The table of a source has its own schema.
        is_listed = is_topic or "." not in self.name
        listing = f" To list them: SELECT * FROM {SKIPPED_SCHEMA.lower()}.{self.sql_name};" if is_listed else ""
        return (
            f"To accept the omission, {actor} can run: {alter} SKIP UNREADABLE RECORDS ({', '.join(map(str, ranges))}); "
            f"To skip all unreadable records: {alter} SET (ON_ERROR = 'SKIP');{listing}"
        )


class SkipDecisions(NamedTuple):
    """The decisions about one stream, table or topic, for a reader of the topic with this `short_topic_id`."""

    subject: SkipSubject
    skips: Skips
    topic_id: str

    def allows(self, record: RawRecord) -> bool:
        return self.skips.covers(self.topic_id, RecordRange(record.partition, record.offset, record.offset))

    def remedy(self, record: RawRecord) -> str:
        return self.subject.remedy([RecordRange(record.partition, record.offset, record.offset)])


def short_topic_id(topic_id: str | None) -> str:
    """Shorten a hexadecimal id for the metadata of an offset. Brokers before Kafka 2.8 have none."""
    return topic_id[:_TOPIC_ID_LENGTH] if topic_id and topic_id.strip("0") else ""


def merged(ranges: Iterable[RecordRange]) -> tuple[RecordRange, ...]:
    """Sort ranges, and join those that overlap or touch."""
    result: list[RecordRange] = []
    for current in sorted(ranges):
        if result and result[-1].partition == current.partition and current.first <= result[-1].last + 1:
            result[-1] = result[-1]._replace(last=max(result[-1].last, current.last))
        else:
            result.append(current)
    return tuple(result)


def _by_partition(ranges: Iterable[RecordRange]) -> tuple[RecordRange, ...]:
    """The ranges must be merged."""
    widest: dict[int, RecordRange] = {}
    for current in ranges:
        widest[current.partition] = widest.get(current.partition, current)._replace(last=current.last)
    return tuple(widest.values())
