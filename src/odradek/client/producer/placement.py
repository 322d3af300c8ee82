"""Chooses the partition of each record and appends it to a batch. Records whose topic or partition is not known yet wait here.

This code runs for every record, so mypyc compiles it. It also runs interpreted.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, final

from mypy_extensions import mypyc_attr

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.errors import BrokerError, ClientError, OperationTimedOut
from odradek.client.producer.core.absent_partitions import why_absent
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.core.batch_intake import PartitionQueue
from odradek.client.producer.core.line_block import LineBlock
from odradek.client.producer.core.partitioner import RoundRobin, StickyPartition, partition_of_key
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX, PendingBatch
from odradek.client.producer.core.record_parts import NO_HEADERS, Headers, as_bytes, headers_of, headers_size_max
from odradek.client.producer.delivery import Delivery
from odradek.config.client.producer_settings import BUFFER_MEMORY, MAX_REQUEST_SIZE
from odradek.records.record import Header

# Maps a topic, a serialized key and the partition count to a partition. None lets the producer choose.
Partitioner = Callable[[str, bytes | None, int], int | None]
# Their results are checked by `as_bytes`. Compiled code would reject text and buffers before that.
AnySerializer = Callable[[str, Any], Any]
AnyPairSerializer = Callable[[str, Any, Any, list[Header]], tuple[Any, Any]]
_TIMESTAMP_MAX: Final = (1 << 63) - 1
# A bulk send yields to the event loop after this many records, so that the sender and other tasks can run.
PLACED_AT_ONCE: Final = 5_000
# The partition in the key of records that wait for their topic's metadata.
ANY_PARTITION: Final = -1


def as_client_error(error: BaseException) -> ClientError:
    """Return `error` in the form in which a delivery reports it."""
    if isinstance(error, ClientError):
        return error
    failure = ClientError(str(error) if isinstance(error, Misuse) else repr(error))
    failure.__cause__ = error
    return failure


def _check_timestamp(timestamp_ms: int) -> None:
    # The limit is a big integer in compiled code, so the shift spares ordinary timestamps a slow comparison.
    if timestamp_ms >> 60 and not -_TIMESTAMP_MAX <= timestamp_ms <= _TIMESTAMP_MAX:
        raise Misuse(f"{timestamp_ms} is not a valid timestamp: pass milliseconds since 1970")


# Thousands may wait, and the garbage collector need not track them: a closing producer releases them.
@final
@mypyc_attr(acyclic=True)
class WaitingRecord:
    """A serialized record that is not in a batch yet."""

    __slots__ = ("delivery", "headers", "key", "partition", "size", "timestamp_ms", "until_s", "value")

    def __init__(
        self,
        key: bytes | None,
        value: bytes | None,
        partition: int | None,
        headers: Sequence[Header],
        timestamp_ms: int,
        size: int,
        delivery: Delivery,
        until_s: float,
    ) -> None:
        self.key = key
        self.value = value
        self.partition = partition
        self.headers = headers
        self.timestamp_ms = timestamp_ms
        self.size = size
        self.delivery = delivery
        self.until_s = until_s


@final
class TopicPlaces:
    """The partition queues of one topic, valid until the next metadata update."""

    __slots__ = ("available", "chooser", "count", "queue_sizes", "queues", "topic")

    def __init__(
        self,
        topic: str,
        queues: dict[int, PartitionQueue],
        available: Sequence[int],
        chooser: StickyPartition | RoundRobin,
        queue_sizes: Callable[[], Sequence[int]],
    ) -> None:
        self.topic = topic
        self.queues = queues
        self.count = len(queues)
        self.available = available
        self.chooser = chooser
        self.queue_sizes = queue_sizes

    def no_partition(self, topic: str, index: int) -> ClientError:
        """Return the error for a partition number that can never exist."""
        return ClientError(f"topic {topic} has partitions 0 to {self.count - 1}, not {index}")


@final
class RecordPlacement:
    """Appends records to the accumulator. `bytes_waiting` is the size of the accepted records that are not in a batch yet."""

    __slots__ = (
        "_accumulator",
        "_are_keys_ignored",
        "_buffer_size",
        "_choosers",
        "_deferred",
        "_hurry",
        "_intake",
        "_is_adaptive",
        "_is_appending",
        "_is_in_turn",
        "_key_serializer",
        "_last_places",
        "_leaders",
        "_loop",
        "_now_ms",
        "_on_failure",
        "_pair_serializer",
        "_partitioner",
        "_places",
        "_preferred_rack",
        "_record_size_max",
        "_rng",
        "_sticky_bytes",
        "_time_ns",
        "_value_serializer",
        "_wait_s",
        "_waiting",
        "_wake",
        "bytes_waiting",
        "size_rejected",
    )

    def __init__(
        self,
        accumulator: Accumulator,
        leaders: TopicLeaders,
        *,
        sticky_bytes: int,
        record_size_max: int,
        buffer_size: int,
        are_keys_ignored: bool,
        is_adaptive: bool,
        is_in_turn: bool,
        preferred_rack: str | None,
        partitioner: Partitioner | None,
        key_serializer: AnySerializer | None,
        value_serializer: AnySerializer | None,
        pair_serializer: AnyPairSerializer | None,
        wait_s: float,
        now_ms: Callable[[], int],
        time_ns: Callable[[], int],
        rng: random.Random,
        hurry: Callable[[], None],
        wake: Callable[[], None],
        on_failure: Callable[[str, Delivery], None],
    ) -> None:
        """An awaited delivery calls `hurry`. `wake` is called when a batch is new or full, `on_failure` when a waiting record fails."""
        self._on_failure = on_failure
        # The size of the last record that did not fit into the buffer.
        self.size_rejected = 0
        self.bytes_waiting = 0
        self._accumulator = accumulator
        self._intake = accumulator.intake
        self._leaders = leaders
        # Looking up the running loop costs a system call.
        self._loop = asyncio.get_running_loop()
        self._sticky_bytes = sticky_bytes
        self._record_size_max = record_size_max
        self._buffer_size = buffer_size
        self._are_keys_ignored = are_keys_ignored
        self._is_adaptive = is_adaptive
        self._is_in_turn = is_in_turn
        self._preferred_rack = preferred_rack
        self._partitioner = partitioner
        self._key_serializer = key_serializer
        self._value_serializer = value_serializer
        self._pair_serializer = pair_serializer
        self._wait_s = wait_s
        self._now_ms = now_ms
        self._time_ns = time_ns
        self._rng = rng
        self._hurry = hurry
        self._wake = wake
        self._places: dict[str, TopicPlaces] = {}
        self._last_places: TopicPlaces | None = None
        self._choosers: dict[str, StickyPartition | RoundRobin] = {}
        # Oldest queue first, so that the records of a partition are appended in the order in which they were sent.
        self._waiting: dict[TopicPartition, deque[WaitingRecord]] = {}
        # A signal handler or a finalizer can call `send` while another `send` has written half a record. The loop appends such records,
        # and all later ones until then, so that they stay in order.
        self._is_appending = False
        self._deferred: deque[tuple[str, WaitingRecord]] = deque()

    @property
    def is_waiting(self) -> bool:
        """Whether records wait for their topic or partition."""
        return bool(self._waiting)

    def waiting_deliveries(self) -> list[Delivery]:
        """The deliveries of the records that wait for their topic or partition."""
        deferred = [record.delivery for _, record in self._deferred]
        return [record.delivery for records in self._waiting.values() for record in records] + deferred

    def send(
        self, topic: str, key: Any, value: Any, partition: int | None, headers: Headers | None, timestamp_ms: int | None
    ) -> Delivery | WaitingRecord:
        """Serialize and accept a record. If the buffer is full, return the record instead, for `send_serialized` or to be dropped.

        Raises:
            Misuse: it is too large, or cannot be written.
        """
        named: Sequence[Header] = headers_of(headers) if headers is not None and headers else NO_HEADERS
        if self._pair_serializer is None:
            key_bytes = as_bytes(key if self._key_serializer is None else self._key_serializer(topic, key))
            value_bytes = as_bytes(value if self._value_serializer is None else self._value_serializer(topic, value))
        else:
            changeable = list(named)
            key, value = self._pair_serializer(topic, key, value, changeable)
            key_bytes = as_bytes(key)
            value_bytes = as_bytes(value)
            named = changeable
        size = self._size_of(key_bytes, value_bytes, headers_size_max(named) if named is not NO_HEADERS else 0)
        if timestamp_ms is None:
            timestamp_ms = self._time_ns() // 1_000_000
        else:
            _check_timestamp(timestamp_ms)
        delivery = Delivery(timestamp_ms, self._hurry)
        if self._is_appending or self._deferred or self._intake.bytes_held + self.bytes_waiting + size > self._buffer_size:
            record = WaitingRecord(key_bytes, value_bytes, partition, named, timestamp_ms, size, delivery, 0.0)
            return delivery if self.send_serialized(topic, record) else record
        try:
            self._is_appending = True
            places = self._places_of(topic)
            if places is None:
                until_s: float = self._loop.time() + self._wait_s
                record = WaitingRecord(key_bytes, value_bytes, partition, named, timestamp_ms, size, delivery, until_s)
                self._keep(TopicPartition(topic, ANY_PARTITION), record)
            else:
                self._place(topic, places, key_bytes, value_bytes, partition, named, timestamp_ms, size, delivery, None)
        finally:
            self._is_appending = False
        return delivery

    def send_serialized(self, topic: str, record: WaitingRecord) -> bool:
        """Accept `record` if it fits into the buffer, and return whether it did. Raises Misuse if it can never fit."""
        if record.size > self._buffer_size:
            raise self._too_large(record.size, BUFFER_MEMORY.name, self._buffer_size)
        if self._intake.bytes_held + self.bytes_waiting + record.size > self._buffer_size:
            self.size_rejected = record.size
            return False
        record.until_s = self._loop.time() + self._wait_s
        if self._is_appending or self._deferred:
            # First, so that Ctrl-C cannot leave a record that nothing appends.
            self._loop.call_soon(self._place_deferred)
            self.bytes_waiting += record.size
            self._deferred.append((topic, record))
            return True
        try:
            self._is_appending = True
            self._place_or_keep(topic, record)
        finally:
            self._is_appending = False
        return True

    def _place_deferred(self) -> None:
        while self._deferred:
            topic, record = self._deferred.popleft()
            self.bytes_waiting -= record.size
            self._place_accepted(topic, record)

    def _place_accepted(self, topic: str, record: WaitingRecord) -> None:
        """Place a record whose `send` has returned, so that only its delivery can report an error."""
        try:
            self._place_or_keep(topic, record)
        except Exception as error:  # also what the user's partitioner raises
            self._fail(topic, record.delivery, as_client_error(error))

    def _place_or_keep(self, topic: str, one: WaitingRecord) -> None:
        places = self._places_of(topic)
        if places is None:
            self._keep(TopicPartition(topic, ANY_PARTITION), one)
        else:
            self._place(
                topic, places, one.key, one.value, one.partition, one.headers, one.timestamp_ms, one.size, one.delivery, one.until_s
            )

    def send_all(
        self,
        topic: str,
        items: Iterator[Any],
        *,
        are_pairs: bool,
        are_rows: bool,
        into: set[PendingBatch],
        late: list[Delivery],
    ) -> int:
        """Append some of the next items without creating a delivery for each, and add their batches to `into`.

        An item is a value, a pair of key and value, or a row of key, value, partition, timestamp and headers. A record whose partition
        is not known ends the call: `late` gets its delivery, which the caller awaits before the next call.

        Returns the number of records. It is 0 if the topic is not known, `items` is exhausted, or the buffer is full. The last record
        may exceed the buffer.

        Raises:
            Misuse: a record is too large, or cannot be encoded.
            ClientError: a partition is negative.
        """
        self._place_deferred()
        places = self._places_of(topic)
        if places is None or not self.has_room:
            return 0
        # First, because an item may raise after others were appended. The sender runs only after this call.
        self._wake()
        timestamp_ms = self._time_ns() // 1_000_000
        if isinstance(items, LineBlock) and not (are_pairs or are_rows or self._has_rules_for_records):
            chooser = places.chooser
            if isinstance(chooser, StickyPartition):
                return self._send_lines(places, chooser, items, timestamp_ms, into)
        named: Sequence[Header] = NO_HEADERS
        headers_size = 0
        partition: int | None = None
        now_ms = timestamp_ms
        last: PendingBatch | None = None
        count = 0
        for item in items:
            # Avoid building a pair for plain values.
            key, value = None, item
            if are_pairs:
                key, value = item
            elif are_rows:
                row: tuple[Any, ...] = item if type(item) is tuple else tuple(item)
                key, value, partition, given_ms, headers = row
                timestamp_ms = now_ms if given_ms is None else given_ms
                _check_timestamp(timestamp_ms)
                named = headers_of(headers) if headers else NO_HEADERS
                headers_size = headers_size_max(named)
            key_bytes: bytes | None = None
            if key is not None or self._key_serializer is not None:
                key_bytes = as_bytes(key if self._key_serializer is None else self._key_serializer(topic, key))
            value_bytes = as_bytes(value if self._value_serializer is None else self._value_serializer(topic, value))
            size = self._size_of(key_bytes, value_bytes, headers_size)
            index = self._partition_of(topic, places, key_bytes, partition, size)
            queue = places.queues.get(index)
            if queue is None:
                if index < 0:
                    raise places.no_partition(topic, index)
                delivery = Delivery(timestamp_ms, self._hurry)
                self._place(topic, places, key_bytes, value_bytes, index, named, timestamp_ms, size, delivery, None)
                late.append(delivery)
                count += 1
                break
            batch, _ = self._intake.append(queue, self._now_ms, timestamp_ms, key_bytes, value_bytes, named, size)
            if batch is not last:
                last = batch
                into.add(batch)
            count += 1
            if count == PLACED_AT_ONCE or not self.has_room:
                break
        return count

    @property
    def _has_rules_for_records(self) -> bool:
        """Whether a serializer or a partitioner must see each record."""
        return self._key_serializer is not None or self._value_serializer is not None or self._partitioner is not None

    def _send_lines(
        self, places: TopicPlaces, chooser: StickyPartition, lines: LineBlock, timestamp_ms: int, into: set[PendingBatch]
    ) -> int:
        """Append the lines of a block as record values, one batch at a time, and return their number.

        Raises:
            Misuse: a line is too large. It stays in `lines`.
        """
        intake = self._intake
        count = 0
        while self.has_room:
            line = lines.take()
            if line is None:
                break
            try:
                size = self._size_of(None, line, 0)
            except Misuse:
                lines.put_back(line)
                raise
            queue = places.queues[chooser.take(size, places.available, places.queue_sizes)]
            batch, _ = intake.append(queue, self._now_ms, timestamp_ms, None, line, NO_HEADERS, size)
            into.add(batch)
            before = batch.size
            room = self._buffer_size - intake.bytes_held - self.bytes_waiting
            count += 1 + intake.append_lines(queue, batch, lines, timestamp_ms, before + room, self._record_size_max)
            # After a full batch, switch partitions: the remaining sticky bytes are too few for another batch.
            chooser.spend(self._sticky_bytes if lines.is_ahead else batch.size - before)
        return count

    @property
    def has_room(self) -> bool:
        """Whether `buffer.memory` is not used up."""
        return self._intake.bytes_held + self.bytes_waiting < self._buffer_size

    def on_topics(self) -> None:
        """Place or fail the waiting records after a metadata update."""
        self._places.clear()
        self._last_places = None
        for wanted in list(self._waiting):
            topic = wanted.topic
            described = self._leaders.topic(topic)
            if described is not None:
                if wanted.partition == ANY_PARTITION or wanted.partition in described.partitions:
                    # Set here, because `_places_of` hides a topic while later records still wait for its metadata.
                    if topic not in self._places:
                        self._places[topic] = self._new_places(topic, described)
                    for record in self._take_waiting(wanted):
                        self._place_accepted(topic, record)
            elif (refusal := self.refusal(topic)) is not None:
                for record in self._take_waiting(wanted):
                    self._fail(topic, record.delivery, refusal)

    def give_up_all(self, error: ClientError) -> None:
        """Fail all records that are not in a batch yet."""
        while self._deferred:
            topic, record = self._deferred.popleft()
            self.bytes_waiting -= record.size
            self._fail(topic, record.delivery, error)
        for wanted in list(self._waiting):
            for record in self._take_waiting(wanted):
                self._fail(wanted.topic, record.delivery, error)

    def refusal(self, topic: str) -> BrokerError | None:
        """Return the topic's metadata error if it is not retriable."""
        code = self._leaders.error_of(topic)
        return None if code == ErrorCode.NONE or error_entry(code).retriable else BrokerError(code)

    def unknown(self, topic: str, wait_s: float | None = None) -> ClientError:
        """Return the timeout error for a topic without metadata. Its cause is the topic's metadata error, if any."""
        code, error = self._leaders.error_of(topic), self._leaders.last_error
        refusal = None if code == ErrorCode.NONE else BrokerError(code)
        within = f"{self._wait_s if wait_s is None else wait_s:g} s"
        late = OperationTimedOut(
            f"the partitions of topic {topic} are not known within {within}: {refusal or error or 'no broker has responded'}"
        )
        late.__cause__ = refusal
        return late

    def _fail(self, topic: str, delivery: Delivery, error: ClientError) -> None:
        self._accumulator.counters.errors += 1
        self._accumulator.fail_transaction(error)
        delivery.fail(error)
        self._on_failure(topic, delivery)

    def _size_of(self, key: bytes | None, value: bytes | None, headers_size: int) -> int:
        size = RECORD_OVERHEAD_MAX + headers_size
        if key is not None:
            size += len(key)
        if value is not None:
            size += len(value)
        if size > self._record_size_max:
            raise self._too_large(size, MAX_REQUEST_SIZE.name, self._record_size_max)
        return size

    def _too_large(self, size: int, setting_name: str, size_max: int) -> Misuse:
        """As in the Java producer, an oversized record fails the transaction even if the caller catches the error."""
        message = f"the record is {size} bytes, but {setting_name} is {size_max}"
        self._accumulator.fail_transaction(ClientError(f"the transaction has a record that was not sent: {message}"))
        return Misuse(message)

    def _places_of(self, topic: str) -> TopicPlaces | None:
        places = self._last_places
        if places is None or places.topic != topic:
            places = self._last_places = self._places.get(topic)
        if places is not None:
            return places
        if TopicPartition(topic, ANY_PARTITION) in self._waiting:
            return None
        described = self._leaders.topic(topic)
        if described is None:
            return None
        places = self._places[topic] = self._new_places(topic, described)
        return places

    def _new_places(self, topic: str, described: TopicDescription) -> TopicPlaces:
        queues = {index: self._intake.queue_of(TopicPartition(topic, index)) for index in described.partitions}
        available = [index for index, one in described.partitions.items() if one.leader_id != NO_LEADER] or list(described.partitions)
        if self._preferred_rack is not None and not self._is_in_turn:
            racks = self._leaders.rack_by_broker
            in_rack = [index for index in available if racks.get(described.partitions[index].leader_id) == self._preferred_rack]
            available = in_rack or available
        chooser = self._choosers.get(topic)
        if chooser is None:
            chooser = self._choosers[topic] = RoundRobin(self._rng) if self._is_in_turn else StickyPartition(self._sticky_bytes, self._rng)
        among = [queues[index] for index in available] if self._is_adaptive else []
        return TopicPlaces(topic, queues, available, chooser, lambda: [len(queue.waiting) + len(queue.in_flight) for queue in among])

    def _place(
        self,
        topic: str,
        places: TopicPlaces,
        key: bytes | None,
        value: bytes | None,
        partition: int | None,
        headers: Sequence[Header],
        timestamp_ms: int,
        size: int,
        delivery: Delivery,
        until_s: float | None,
    ) -> None:
        """`until_s` is the deadline of a record that has already waited."""
        index = self._partition_of(topic, places, key, partition, size)
        queue = places.queues.get(index)
        if queue is None:
            if index < 0:
                self._fail(topic, delivery, places.no_partition(topic, index))
                return
            if until_s is None:
                until_s = self._loop.time() + self._wait_s
            self._keep(TopicPartition(topic, index), WaitingRecord(key, value, index, headers, timestamp_ms, size, delivery, until_s))
            return
        batch, number = self._intake.append(queue, self._now_ms, timestamp_ms, key, value, headers, size)
        delivery.place(batch, number)
        if number == 0 or batch.size >= self._sticky_bytes:
            self._wake()

    def _partition_of(self, topic: str, places: TopicPlaces, key: bytes | None, partition: int | None, size: int) -> int:
        if partition is None and self._partitioner is not None:
            partition = self._partitioner(topic, key, places.count)
        if partition is not None:
            return partition
        if key is not None and not self._are_keys_ignored:
            return partition_of_key(key, places.count)
        return places.chooser.take(size, places.available, places.queue_sizes)

    def _keep(self, wanted: TopicPartition, record: WaitingRecord) -> None:
        waiting = self._waiting.get(wanted)
        if waiting is None:
            # One timer serves all records, because the oldest expires first.
            self._loop.call_at(record.until_s, self._give_up_old, wanted)
            if wanted.partition != ANY_PARTITION:
                self._leaders.want(wanted)
            # Last, so that Ctrl-C cannot leave a queue without a timer.
            waiting = self._waiting[wanted] = deque()
        waiting.append(record)
        self.bytes_waiting += record.size

    def _take_waiting(self, wanted: TopicPartition) -> deque[WaitingRecord]:
        records = self._waiting.pop(wanted, deque())
        self._leaders.want_no_more(wanted)
        for record in records:
            self.bytes_waiting -= record.size
        return records

    def _give_up_old(self, wanted: TopicPartition) -> None:
        waiting = self._waiting.get(wanted)
        if waiting is None:
            return
        # A timer may fire slightly early.
        now_s = self._loop.time() + 0.001
        while waiting and waiting[0].until_s <= now_s:
            record = waiting.popleft()
            self.bytes_waiting -= record.size
            self._fail(wanted.topic, record.delivery, self._too_late(wanted))
        if waiting:
            self._loop.call_at(waiting[0].until_s, self._give_up_old, wanted)
        else:
            self._take_waiting(wanted)

    def _too_late(self, wanted: TopicPartition) -> ClientError:
        described = None if wanted.partition == ANY_PARTITION else self._leaders.topic(wanted.topic)
        if described is None:
            return self.unknown(wanted.topic)
        return OperationTimedOut(why_absent(wanted, len(described.partitions), self._wait_s))
