"""The consumer for programs without an event loop. It wraps the asyncio consumer, whose event loop runs in a background thread.

The application's thread takes records directly from a `RecordWindow`, so it switches threads once per window and not once per record.
The event loop only fills the window and never moves a position itself, so Ctrl-C cannot lose a record.
"""

from __future__ import annotations

import inspect
import random
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar, final, overload

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.base.real_time import real_monotonic_s
from odradek.client.arguments import Offsets, check_rebalance_callbacks
from odradek.client.blocking.call_bridge import CallBridge
from odradek.client.blocking.handler_threads import process_in_threads
from odradek.client.blocking.lifetime import Lifetime
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.connection.streams import Connector, TokenSource
from odradek.client.consumer import consumer as asynchronous
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.partition_assignor import PartitionAssignor
from odradek.client.consumer.core.subscription import OnPartitions
from odradek.client.consumer.errors import ConsumerClosed
from odradek.client.formats.resolution import KeyType, ValueType
from odradek.client.keywords import (
    GroupProtocol,
    IsolationLevel,
    OffsetReset,
    SaslMechanism,
    SecurityProtocol,
)
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.processing.core.options import (
    BATCH_WAIT_S,
    BUFFER_BYTES,
    BUFFER_RECORDS,
    DEFAULT_RETRY,
    OUTAGE_LIMIT_S,
    Order,
    ProcessOptions,
    check_handler,
)
from odradek.client.processing.core.retry import Retry
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.client.record_types import KeyOrBytes, ValueOrBytes
from odradek.client.serialization import Deserializer, RecordDeserializer
from odradek.config.client.load import Given

if TYPE_CHECKING:
    import pyarrow as pa

Result = TypeVar("Result")


@final
class Consumer(Generic[KeyOrBytes, ValueOrBytes]):
    """The asyncio `Consumer` without `await`, with the same arguments. One thread polls; any thread may call the other methods.

    >>> with Consumer("127.0.0.1:9092", group_id="shipping") as consumer:
    ...     consumer.subscribe("orders")
    ...     record = consumer.get(timeout_s=10)
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        group_id: str | None = None,
        auto_offset_reset: OffsetReset | None = None,
        enable_auto_commit: bool | None = None,
        isolation_level: IsolationLevel | None = None,
        group_protocol: GroupProtocol | None = None,
        group_instance_id: str | None = None,
        max_poll_records: int | None = None,
        max_poll_interval_ms: int | None = None,
        client_id: str | None = None,
        security_protocol: SecurityProtocol | None = None,
        sasl_mechanism: SaslMechanism | None = None,
        sasl_username: str | None = None,
        sasl_password: str | None = None,
        key: KeyType[KeyOrBytes] | None = None,
        value: ValueType[ValueOrBytes] | None = None,
        key_deserializer: Deserializer[KeyOrBytes] | RecordDeserializer[KeyOrBytes] | None = None,
        value_deserializer: Deserializer[ValueOrBytes] | RecordDeserializer[ValueOrBytes] | None = None,
        assignors: Sequence[PartitionAssignor] | None = None,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
        time_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self._consumer = asynchronous.Consumer(
            bootstrap,
            settings,
            group_id=group_id,
            auto_offset_reset=auto_offset_reset,
            enable_auto_commit=enable_auto_commit,
            isolation_level=isolation_level,
            group_protocol=group_protocol,
            group_instance_id=group_instance_id,
            max_poll_records=max_poll_records,
            max_poll_interval_ms=max_poll_interval_ms,
            client_id=client_id,
            security_protocol=security_protocol,
            sasl_mechanism=sasl_mechanism,
            sasl_username=sasl_username,
            sasl_password=sasl_password,
            key=key,
            value=value,
            key_deserializer=key_deserializer,
            value_deserializer=value_deserializer,
            assignors=assignors,
            connector=connector,
            token=token,
            rng=rng,
            time_ns=time_ns,
        )
        self._delivery = self._consumer._delivery
        self._bridge: CallBridge | None = None
        # The thread, until it is stopped. A list, because `pop` lets only one of several closing threads have it.
        self._threads: list[LoopThread] = []
        # The bridge has only weak references to the rebalance callbacks.
        self._callbacks: list[OnPartitions | None] = []
        # The clock of the event loop.
        self._clock: Callable[[], float] = real_monotonic_s

    # Starting and closing

    def start(self) -> Self:
        """Start the consumer, as `with` does. The cluster does not have to be up yet.

        >>> consumer = Consumer("127.0.0.1:9092").start()
        >>> consumer.close()
        """
        if self._bridge is None:
            self._threads.append(LoopThread())
            self._bridge = CallBridge(self._threads[0].loop)
            Lifetime(self, self._threads[0], partial(_close_abandoned, self._consumer, self._bridge))
        self._run(self._consumer.__aenter__)
        return self

    def close(self, *, is_for_good: bool = False, timeout_s: float = asynchronous.CLOSE_TIMEOUT_S) -> None:
        """Auto-commit, call `on_revoked`, and leave the group. A poll that is waiting in another thread raises ConsumerClosed.

        If an exception is in flight, as in a `finally` clause, the records of the last poll are not committed.

        >>> consumer.close()
        """
        error = self._consumer._exception_in_flight.find()
        self._close(partial(self._consumer._close, error, is_for_good=is_for_good, timeout_s=timeout_s))

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._close(partial(self._consumer.__aexit__, kind, error, trace))

    def _close(self, close: Callable[[], Awaitable[None]]) -> None:
        bridge = self._bridge
        if bridge is None or any(thread.is_inherited for thread in self._threads):
            return
        if bridge.is_in_callback:
            # The poll that runs the callback finishes closing.
            bridge.run(close)
            return
        try:
            bridge.run(close, runs_callbacks=True)
        except ConsumerClosed:
            # Another thread has closed the consumer.
            return
        except KeyboardInterrupt:
            # The interruption has cancelled the requests. This waits for the connections to close.
            self._release(bridge)
            raise
        finally:
            if self._consumer._is_closed:
                self._stop_thread(bridge)

    def _release(self, bridge: CallBridge) -> None:
        with suppress(ConsumerClosed):
            bridge.run(self._consumer._abort)

    def _stop_thread(self, bridge: CallBridge) -> None:
        try:
            thread = self._threads.pop()
        except IndexError:
            return
        try:
            thread.close()
        finally:
            bridge.close()

    # Polling. `core.record_window` explains why these methods take records inline.

    @overload
    def get(self, *, timeout_s: None = None) -> ConsumerRecord[KeyOrBytes, ValueOrBytes]: ...

    @overload
    def get(self, *, timeout_s: float) -> ConsumerRecord[KeyOrBytes, ValueOrBytes] | None: ...

    def get(self, *, timeout_s: float | None = None) -> ConsumerRecord[KeyOrBytes, ValueOrBytes] | None:
        """The next record, or None after `timeout_s`.

        >>> consumer.get(timeout_s=10).value
        b'tea'
        """
        window = self._delivery.window
        if self._clock() >= window.fresh_until_s or window.index >= window.end:
            while True:
                if not self._poll(partial(self._consumer._poll, 1, timeout_s)):
                    return None
                window = self._delivery.window
                if window.index < window.end:
                    break
        index = window.confirmed = window.index
        window.index = index + 1
        return window.records[index]

    def __iter__(self) -> Iterator[ConsumerRecord[KeyOrBytes, ValueOrBytes]]:
        """Every record, until the consumer is closed. Each step is a `get`, so the loop can be left at any record."""
        self._consumer._check_open()
        delivery, clock = self._delivery, self._clock
        while True:
            window = delivery.window
            if clock() >= window.fresh_until_s or window.index >= window.end:
                try:
                    self._poll(partial(self._consumer._poll, 1, None))
                except ConsumerClosed:
                    if self._consumer._closing is None:
                        raise
                    return
                window = delivery.window
            if window.index < window.end:
                index = window.confirmed = window.index
                window.index = index + 1
                yield window.records[index]

    def get_many(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ConsumerRecord[KeyOrBytes, ValueOrBytes]]:
        """The next records, as soon as there are any: at most `count_max` or `max.poll.records`. Empty after `timeout_s`.

        >>> [record.value for record in consumer.get_many(2)]
        [b'tea', b'coffee']
        """
        count = self._consumer._batch_size(count_max)
        window = self._delivery.window
        if self._clock() >= window.fresh_until_s or window.index + count > window.end:
            while True:
                if not self._poll(partial(self._consumer._poll, count, timeout_s)):
                    return []
                window = self._delivery.window
                if window.index < window.end:
                    break
        index = window.confirmed = window.index
        window.index = stop = index + count if index + count < window.end else window.end
        return window.records[index:stop]

    def get_values(self, *, timeout_s: float | None = None) -> list[bytes | None]:
        """The values of all buffered records, without record objects or deserializers. Empty after `timeout_s`.

        >>> consumer.get_values()
        [b'tea', b'coffee', b'milk']
        """
        return self._poll(partial(self._consumer.get_values, timeout_s=timeout_s), undo=self._delivery.rewind)

    def get_lines(self, *, timeout_s: float | None = None) -> tuple[int, list[bytes]]:
        """Like `get_values`, but return the count and chunks of lines for a file or a pipe. A tombstone is an empty line.

        >>> consumer.get_lines()[0]
        3
        """
        return self._poll(partial(self._consumer.get_lines, timeout_s=timeout_s), undo=self._delivery.rewind)

    def get_table(self, *, timeout_s: float | None = None) -> pa.Table:
        """All buffered records as an Arrow table. Empty after `timeout_s`.

        >>> consumer.get_table().column("value").to_pylist()
        [b'tea', b'coffee', b'milk']
        """
        return self._poll(partial(self._consumer.get_table, timeout_s=timeout_s), undo=self._delivery.rewind)

    def processing(self, record: ConsumerRecord) -> AbstractContextManager[None]:
        """An OpenTelemetry span around the processing of a record, if tracing is set up.

        >>> record = consumer.get()
        >>> with consumer.processing(record):
        ...     length = len(record.value)
        """
        return self._consumer.processing(record)

    # Handlers

    @overload
    def process(
        self,
        handler: Callable[[ConsumerRecord[KeyOrBytes, ValueOrBytes]], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: None = None,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None: ...

    @overload
    def process(
        self,
        handler: Callable[[list[ConsumerRecord[KeyOrBytes, ValueOrBytes]]], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: int,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None: ...

    def process(
        self,
        handler: Callable[[Any], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: int | None = None,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None:
        """Call `handler` for each record, in up to `concurrency` threads, until `stop` is called. Only finished records are committed.

        The arguments are those of the asyncio consumer. A thread cannot be cancelled, so the key of an attempt that exceeds `timeout_s`
        waits until the thread returns. Only with `pause_on_outage` is that attempt then retried.
        Ctrl-C stops as `stop` does, and a second one abandons the handlers.

        >>> consumer.process(lambda record: consumer.stop(), concurrency=8)
        """
        check_handler(handler)
        if inspect.iscoroutinefunction(handler):
            raise Misuse("the blocking Consumer needs a plain function; use odradek.client.Consumer for a coroutine")
        options = ProcessOptions(
            concurrency=concurrency,
            order=order,
            retry=retry,
            timeout_s=timeout_s,
            dead_letter=dead_letter,
            buffer_records=buffer_records,
            buffer_bytes=buffer_bytes,
            pause_on_outage=pause_on_outage,
            outage_limit_s=outage_limit_s,
            rate=rate,
            batch_size=batch_size,
            batch_wait_s=batch_wait_s,
            stop_timeout_s=stop_timeout_s,
            until_caught_up=until_caught_up,
        )
        bridge = self._started_bridge()
        if bridge.is_in_callback:
            raise Misuse("a rebalance callback cannot call `process`: it runs inside a poll")
        try:
            process_in_threads(self._consumer, bridge, handler, options)
        finally:
            if self._consumer._closing is not None:
                # A callback may have started closing, and then no other thread finishes it.
                self.close()

    def stop(self) -> None:
        """Make `process` commit and return once the running handlers have finished. Any thread or a signal handler may call this.

        >>> consumer.stop()
        """
        if self._bridge is None:
            self._consumer.stop()
        else:
            self._bridge.post(self._consumer.stop)

    def processing_statistics(self) -> ProcessingStatistics | None:
        """The progress of `process`, or None while it is not running. Any thread may call this, and it never waits for the event loop.

        >>> consumer.processing_statistics() is None
        True
        """
        return self._consumer.processing_statistics()

    # Choosing partitions

    def subscribe(
        self,
        topics: str | Iterable[str] | re.Pattern[str],
        *,
        on_assigned: OnPartitions | None = None,
        on_revoked: OnPartitions | None = None,
        on_lost: OnPartitions | None = None,
    ) -> None:
        """Join the group and share the partitions of these topics. Callbacks run in the thread that polls, and may commit and seek.

        >>> consumer.subscribe(["orders", "returns"])
        """
        check_rebalance_callbacks(on_assigned=on_assigned, on_revoked=on_revoked, on_lost=on_lost)
        # Not every callable supports weak references, but `partial` does.
        callbacks = [None if callback is None else partial(callback) for callback in (on_assigned, on_revoked, on_lost)]
        assigned, revoked, lost = map(self._started_bridge().relayed, callbacks)

        async def subscribe() -> None:
            await self._consumer.subscribe(topics, on_assigned=assigned, on_revoked=revoked, on_lost=lost)
            # A rebalance that is running may still have to call an earlier callback.
            self._callbacks = [*(self._callbacks if self._consumer._rebalancing.is_running else ()), *callbacks]

        self._run(subscribe)

    def unsubscribe(self) -> None:
        """Give up all partitions and leave the group, after an auto-commit and `on_revoked`. This also undoes `assign`.

        >>> consumer.unsubscribe()
        """
        error = self._consumer._exception_in_flight.find()
        self._started_bridge().run(partial(self._consumer._unsubscribe, error), runs_callbacks=True)

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Read exactly these partitions, without joining a group.

        >>> consumer.assign([TopicPartition("orders", 0)])
        """
        self._run(partial(self._consumer.assign, partitions))

    def enforce_rebalance(self, reason: str = "the application requested it") -> None:
        """Have the next poll rejoin the group. Only for the classic protocol.

        >>> consumer.subscribe("orders")
        >>> consumer.enforce_rebalance()
        """
        self._call(partial(self._consumer.enforce_rebalance, reason))

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        """The partitions that this consumer reads.

        >>> consumer.assignment
        frozenset({TopicPartition(topic='orders', partition=0)})
        """
        return self._consumer.assignment

    @property
    def membership(self) -> GroupMembership:
        """This consumer's identity in its group, for `Producer.send_offsets_to_transaction`.

        >>> consumer.membership.group_id
        'readers'
        """
        return self._call(lambda: self._consumer.membership)

    def pause(self, partitions: Iterable[TopicPartition]) -> None:
        """Deliver no records of these partitions until `resume`.

        >>> consumer.pause([TopicPartition("orders", 0)])
        """
        self._call(partial(self._consumer.pause, partitions))

    def resume(self, partitions: Iterable[TopicPartition]) -> None:
        """Deliver records of paused partitions again.

        >>> consumer.resume([TopicPartition("orders", 0)])
        """
        self._call(partial(self._consumer.resume, partitions))

    def paused(self) -> frozenset[TopicPartition]:
        """The partitions that are paused.

        >>> consumer.paused()
        frozenset()
        """
        return self._call(self._consumer.paused)

    # Positions and offsets

    def seek(self, partition: TopicPartition, offset: int | OffsetAndMetadata) -> None:
        """Continue at the record with this offset, or at the first one after it.

        >>> consumer.seek(TopicPartition("orders", 0), 2)
        >>> consumer.get().value
        b'milk'
        """
        self._call(partial(self._consumer.seek, partition, offset))

    def seek_to_beginning(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the first record of these partitions, or of all.

        >>> consumer.seek_to_beginning()
        """
        self._run(partial(self._consumer.seek_to_beginning, partitions))

    def seek_to_end(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read only records that are written from now on.

        >>> consumer.seek_to_end()
        """
        self._run(partial(self._consumer.seek_to_end, partitions))

    def seek_to_time(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the first record with this timestamp or a later one, or at the end if there is none.

        >>> consumer.seek_to_time(1_767_225_600_000)
        """
        self._run(partial(self._consumer.seek_to_time, timestamp_ms, partitions))

    def seek_to_committed(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the committed offsets, for example after an aborted transaction. The next poll looks them up.

        >>> consumer.seek_to_committed()
        """
        self._run(partial(self._consumer.seek_to_committed, partitions))

    def set_offset_reset(self, topic: str, policy: str) -> None:
        """Replace `auto.offset.reset` for one topic. Raises Misuse if `policy` is not a value of that setting.

        >>> consumer.set_offset_reset("orders", "latest")
        """
        self._call(partial(self._consumer.set_offset_reset, topic, policy))

    def set_fetch_wait(self, wait_ms: int) -> None:
        """Replace `fetch.max.wait.ms` for later fetches. Raises Misuse if `wait_ms` is not a value of that setting.

        >>> consumer.set_fetch_wait(2_000)
        """
        self._call(partial(self._consumer.set_fetch_wait, wait_ms))

    def offsets_at(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """The first offset with this timestamp or a later one in each partition, or its end offset if there is none.

        >>> consumer.offsets_at(1_767_225_600_000)
        {TopicPartition(topic='orders', partition=0): 0}
        """
        return self._run(partial(self._consumer.offsets_at, timestamp_ms, partitions))

    def partition_count(self, topic: str) -> int:
        """The number of partitions of a topic.

        >>> consumer.partition_count("orders")
        1
        """
        return self._run(partial(self._consumer.partition_count, topic))

    def position(self, partition: TopicPartition) -> int:
        """The offset of the next record. Waits for the lookup if the partition has no position yet.

        >>> consumer.position(TopicPartition("orders", 0))
        0
        """
        return self._run(partial(self._consumer.position, partition))

    def positions(self) -> dict[TopicPartition, int]:
        """The offset of the next record of each partition whose position is known.

        >>> record = consumer.get()
        >>> consumer.positions()
        {TopicPartition(topic='orders', partition=0): 1}
        """
        return self._call(self._consumer.positions)

    def lag(self) -> dict[TopicPartition, int]:
        """The number of offsets between the position and the end of each partition, as of the latest fetch.

        >>> record = consumer.get()
        >>> consumer.lag()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return self._call(self._consumer.lag)

    def statistics(self) -> Statistics:
        """What was read so far, how much is buffered, and the lag.

        >>> record = consumer.get()
        >>> consumer.statistics().records
        1
        """
        return self._call(self._consumer.statistics)

    @property
    def is_auto_committing(self) -> bool:
        """Whether this consumer commits automatically.

        >>> consumer.is_auto_committing
        False
        """
        return self._consumer.is_auto_committing

    def _leave_commits_to_transactions(self) -> None:
        self._consumer._leave_commits_to_transactions()

    def offsets_to_commit(self) -> dict[TopicPartition, OffsetAndMetadata]:
        """The positions with their leader epochs, for `Producer.send_offsets_to_transaction`.

        >>> record = consumer.get()
        >>> consumer.offsets_to_commit()
        {TopicPartition(topic='orders', partition=0): OffsetAndMetadata(offset=1, metadata='', leader_epoch=0)}
        """
        return self._call(self._consumer.offsets_to_commit)

    def commit(self, offsets: Offsets | None = None) -> None:
        """Commit the offsets of the next records to read; by default the positions. A record commits the offset after it.

        >>> record = consumer.get()
        >>> consumer.commit()
        """
        self._run(partial(self._consumer.commit, offsets))

    def committed(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """The group's committed offsets of these partitions, or of the assigned ones.

        >>> consumer.commit({TopicPartition("orders", 0): 2})
        >>> consumer.committed()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return self._run(partial(self._consumer.committed, partitions))

    def committed_offsets(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, OffsetAndMetadata]:
        """Like `committed`, with the metadata and the leader epoch of each offset.

        >>> consumer.commit({TopicPartition("orders", 0): OffsetAndMetadata(2, "checkpoint 7")})
        >>> consumer.committed_offsets()[TopicPartition("orders", 0)].metadata
        'checkpoint 7'
        """
        return self._run(partial(self._consumer.committed_offsets, partitions))

    # Crossing to the event loop

    def _started_bridge(self) -> CallBridge:
        if self._bridge is None:
            raise Misuse("the consumer is not open: use `with Consumer(...) as consumer`")
        return self._bridge

    def _run(self, work: Callable[[], Awaitable[Result]]) -> Result:
        return self._started_bridge().run(work)

    def _call(self, function: Callable[[], Result]) -> Result:
        if self._bridge is None or self._consumer._is_closed or self._bridge.is_in_loop:
            # No other thread is using the consumer.
            return function()

        async def call() -> Result:
            return function()

        return self._run(call)

    def _poll(self, poll: Callable[[], Awaitable[Result]], undo: Callable[[], None] | None = None) -> Result:
        bridge = self._started_bridge()
        if bridge.is_in_callback:
            raise Misuse("a rebalance callback cannot poll for records: it runs inside a poll")
        try:
            return bridge.run(poll, runs_callbacks=True, undo=undo)
        except ConsumerClosed:
            if self._consumer._closing is not None:
                # A callback may have started closing, and then no other thread finishes it.
                self.close()
            raise


async def _close_abandoned(consumer: asynchronous.Consumer[object, object], bridge: CallBridge) -> None:
    bridge.skip_callbacks()
    await consumer._close_abandoned()
