"""Test handles for topics and groups. Both are strings, so any client accepts them as names.

topic.send(b'{"order": 1}')
assert [record.json() for record in topic.records(at_least=1)] == [{"order": 1}]
assert kafka.group("billing").lag() == 0
"""

from __future__ import annotations

import asyncio
import json
import time
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, Generic, Literal, Self, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.base.real_time import real_monotonic_s
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import total_lag
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError
from odradek.client.formats.resolution import ByClass, KeyType, ValueType, deserializer_for, serializer_for
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.client.producer.core.record_parts import as_bytes, headers_of
from odradek.client.producer.producer import Producer
from odradek.client.record_types import KeyOrBytes, SentKey, SentValue, ValueOrBytes
from odradek.client.serialization import FieldDeserializer, deserializing, pair_serializer
from odradek.records.record import Record
from odradek.testing.asking import TIMEOUT_S, aside, ask

RECORDS_TIMEOUT_S: Final = 10.0
_PAUSE_S: Final = 0.02

Addresses = Callable[[], Sequence[str]]


@final
@dataclass(frozen=True, slots=True)
class ReadRecord(Generic[KeyOrBytes, ValueOrBytes]):
    """A record as a consumer receives it."""

    partition: int
    offset: int
    timestamp_ms: int
    key: KeyOrBytes
    value: ValueOrBytes
    # The last value of each name. `all_headers` also has the earlier ones, in order.
    headers: Mapping[str, bytes | None]
    all_headers: Sequence[tuple[str, bytes | None]] = field(default=(), compare=False, repr=False)
    # The value's bytes, if the record was read from a topic.
    _value_data: bytes | None = field(default=None, compare=False, repr=False)

    def json(self) -> Any:
        """Parse the value as JSON. Returns None for a tombstone."""
        data: Any = self.value if self._value_data is None else self._value_data
        return None if data is None else json.loads(data)


class _Handle(str):
    """A name that knows its cluster."""

    _addresses: Addresses

    def __new__(cls, name: str, addresses: Addresses) -> Self:
        handle = super().__new__(cls, name)
        handle._addresses = addresses
        return handle

    def __reduce__(self) -> tuple[object, ...]:
        """Another process gets the cluster's current addresses."""
        return type(self), (str.__str__(self), partial(list, self._addresses()))

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: object) -> Self:
        return self


class Topic(_Handle, Generic[SentKey, SentValue]):
    """A topic name with methods to produce and read records. `key` and `value` take a type or a serde, as in `value=Order`.

    Without them, `send` writes each object by its own class, and `records` returns bytes.
    """

    _key: KeyType[Any] | None
    _value: ValueType[Any] | None

    def __new__(
        cls, name: str, addresses: Addresses, key: KeyType[SentKey] | None = None, value: ValueType[SentValue] | None = None
    ) -> Self:
        # An invalid argument fails here, and not at the first record.
        deserializer_for("key", key)
        deserializer_for("value", value)
        topic = super().__new__(cls, name, addresses)
        topic._key, topic._value = key, value
        return topic

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.name, partial(list, self._addresses()), self._key, self._value)

    @property
    def name(self) -> str:
        """The name as a plain string."""
        return str.__str__(self)

    def send(
        self,
        value: SentValue | None,
        *,
        key: SentKey | None = None,
        headers: Mapping[str, bytes | None] | Sequence[tuple[str, bytes | None]] | None = None,
        partition: int | Literal["first"] | None = "first",
        timestamp_ms: int | None = None,
    ) -> int:
        """Produce one record and return its offset. With `partition=None`, the key chooses the partition, as it does in a producer."""
        serialize = pair_serializer(serializer_for("key", self._key) or ByClass(), serializer_for("value", self._value) or ByClass())
        record_headers = list(headers_of(headers)) if headers else []
        key_data, value_data = map(as_bytes, serialize(self.name, key, value, record_headers))

        async def produce() -> tuple[int, int]:
            settings = {"max.block.ms": round(RECORDS_TIMEOUT_S * 1_000)}
            # The default clock is the function that `time` had at import, which freezegun cannot replace.
            async with Producer(self._addresses(), settings, time_ns=time.time_ns) as producer:
                index = 0 if partition == "first" else partition
                sent = await producer.send(
                    self.name, value_data, key=key_data, partition=index, headers=record_headers, timestamp_ms=timestamp_ms
                )
                return sent.offset or 0, await producer.partitions(self.name)

        offset, count = aside(produce())
        if partition == "first" and key_data is not None and partition_of_key(key_data, count) != 0:
            advice = "pass partition=None to place it by its key, or partition=0"
            warnings.warn(f"the record went to partition 0, but a producer sends its key to another partition: {advice}", stacklevel=2)
        return offset

    def records(self, *, at_least: int = 0, timeout_s: float = RECORDS_TIMEOUT_S) -> list[ReadRecord[SentKey, SentValue]]:
        """Wait for `at_least` records, then return all of them by partition and offset. Aborted records are omitted.

        Raises:
            AssertionError: too few records arrived before the timeout.
        """
        deadline = real_monotonic_s() + timeout_s
        while True:
            found = ask(self._addresses(), self._read)
            if len(found) >= at_least:
                key_of = deserializing(deserializer_for("key", self._key), is_key=True)
                value_of = deserializing(deserializer_for("value", self._value), is_key=False)
                return [_as_read(self.name, partition, record, key_of, value_of) for partition, record in found]
            if real_monotonic_s() > deadline:
                raise AssertionError(
                    f"topic {self.name!r} has {len(found)} records after {timeout_s:g} s, but expected {at_least}{_standstill(at_least)}"
                )
            time.sleep(_PAUSE_S)

    async def _read(self, admin: AdminClient) -> list[tuple[int, Record]]:
        described = (await admin.describe_topics([self.name])).topics.get(self.name)
        partitions = [TopicPartition(self.name, index) for index in described.partitions] if described is not None else []
        reader = PartitionReader(admin.requester, TIMEOUT_S)
        ends = await reader.ends(partitions)
        plan = ReadingPlan({partition: OffsetRange(0, end) for partition, end in ends.items()})
        found: list[tuple[int, Record]] = []
        async for read in reader.read(plan):
            found += [(read.partition.partition, record) for record in read.records()]
        return found


def _standstill(at_least: int) -> str:
    """A hint for async tests: blocking in a coroutine stalls the event loop, which often runs the producer too."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return ""
    return f"; the event loop was blocked meanwhile: write `await asyncio.to_thread(topic.records, at_least={at_least})`"


class Group(_Handle):
    """A consumer group ID with a method to query its lag."""

    def lag(self) -> int | None:
        """The total number of uncommitted records across the group's partitions, or None if it has committed nothing.

        An assigned partition without a commit counts with all its records.
        """

        async def look(admin: AdminClient) -> int | None:
            described = await admin.describe_groups([str.__str__(self)])
            # Describing a group that has never had a member fails, so it is missing from `done`.
            lags = await admin.group_lags(list(described.done.values()))
            rows = [one for partitions in lags.values() for one in partitions]
            if (total := total_lag(one.lag for one in rows)) is None:
                return None
            ends = {one.partition: one.log_end_offset for one in rows if one.committed is None and one.log_end_offset}
            starts = (await admin.offsets_at(ends, EARLIEST_TIMESTAMP, timeout_s=TIMEOUT_S)).all() if ends else {}
            return total + sum(max(end - starts[partition], 0) for partition, end in ends.items())

        return ask(self._addresses(), look)


def create_topic(addresses: Sequence[str], name: str, partitions: int, settings: Mapping[str, object]) -> None:
    """Create a topic and wait until its partitions are writable."""

    async def create(admin: AdminClient) -> None:
        (await admin.create_topics({name: NewTopic(partition_count=partitions, settings=settings)})).single()
        reader, deadline_s = PartitionReader(admin.requester, TIMEOUT_S), real_monotonic_s() + TIMEOUT_S
        while True:
            try:
                await reader.ends([TopicPartition(name, index) for index in range(partitions)])
                return
            except BrokerError as error:
                # In a cluster, some brokers learn of the topic slightly later than the one that confirmed its creation.
                if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION or real_monotonic_s() > deadline_s:
                    raise
                await asyncio.sleep(_PAUSE_S)

    ask(addresses, create)


def _as_read(topic: str, partition: int, record: Record, key_of: FieldDeserializer, value_of: FieldDeserializer) -> ReadRecord[Any, Any]:
    key, value = key_of(topic, record.key, record.headers), value_of(topic, record.value, record.headers)
    headers = [(header.key, header.value) for header in record.headers]
    return ReadRecord(partition, record.offset, record.timestamp, key, value, dict(headers), headers, record.value)
