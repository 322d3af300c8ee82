"""The nodes of a topology."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeAlias

from odradek.client import partition_of_key
from odradek.streams.processors.node import Operator
from odradek.streams.processors.stream_time import Timing
from odradek.streams.records import RawRecord, RecordMetadata
from odradek.streams.serdes.serde import Serde
from odradek.streams.topology.key_partitioners import KeyPartitioner

# Takes the key, the value and the record's metadata. A negative result drops the record.
TimestampExtractor: TypeAlias = Callable[[Any, Any, RecordMetadata], int]
TopicExtractor: TypeAlias = Callable[[Any, Any, RecordMetadata], str]
# Returns the bytes of some of the records' values, each with the immutable object that the source's serde would decode from them.
ReadAhead: TypeAlias = Callable[[Sequence[RawRecord]], Iterable[tuple[bytes, Any]]]
# Takes the topic, the key, the value and the partition count. Returns a partition, several, or None for the default partitioner.
Partitioner: TypeAlias = Callable[[str, Any, Any, int], int | Iterable[int] | None]


class ExpectedKeys(NamedTuple):
    """Each key must be where its source's partitioner puts it among this many tasks. `group` is the first label of its `KeyedInputs`."""

    group: str
    partition_count: int


@dataclass(kw_only=True, eq=False)
class Node:
    name: str
    parents: tuple[str, ...] = ()
    # The application's source line that added the node.
    location: str = ""


@dataclass(kw_only=True, eq=False)
class SourceNode(Node):
    """Reads either `topics` or the topics that match `pattern`. Internal topics are named without the application ID."""

    topics: tuple[str, ...] = ()
    pattern: re.Pattern[str] | None = None
    key_serde: Serde[Any]
    value_serde: Serde[Any]
    timestamp_extractor: TimestampExtractor | None = None
    # Overrides `auto.offset.reset` for these topics.
    offset_reset: str | None = None
    # Whether a record without a timestamp is dropped. Otherwise it is a processing error.
    drops_untimed: bool = False
    # Whether tasks process these records before those of their other inputs, whatever the timestamps.
    is_preloaded: bool = False
    # Whether the topics must keep the latest record of every key. Windows are meant to expire, so their tables do not count.
    is_table: bool = False
    # Whether the children receive an iterator over raw records as their value. They can stop early by setting `is_interrupted`.
    # Such records are not deserialized, and do not advance stream time.
    is_raw: bool = False
    # Each task calls this at its first backlog.
    open_read_ahead: Callable[[], ReadAhead | None] | None = None
    # How the topics' producers place keys.
    partitioner: KeyPartitioner = field(default_factory=lambda: partition_of_key)
    # Whether the program vouches that the producers keep each key in one partition, with a function that it cannot name.
    is_unchecked: bool = False
    # Set at the start, for an input whose records reach state by key without a repartition topic.
    expected_keys: ExpectedKeys | None = None


@dataclass(kw_only=True, eq=False)
class ProcessorNode(Node):
    operator: Operator
    stores: list[str] = field(default_factory=list)
    timing: Timing | None = None


@dataclass(kw_only=True, eq=False)
class SinkNode(Node):
    topic: str | TopicExtractor
    key_serde: Serde[Any]
    value_serde: Serde[Any]
    partitioner: Partitioner | None = None
    # Replaces the default partitioner for a repartition topic that is joined with an input topic.
    key_partitioner: KeyPartitioner | None = None
    # Whether `partitioner` returns each record to the task that has requested it, wherever its key belongs.
    is_reply: bool = False
