"""Writes records to topics of any Kafka cluster.

    async with Producer("127.0.0.1:9092") as producer:
        written = await producer.send("orders", b'{"order": 1}', key="customer-7")
        print(written.partition, written.offset)

`send` adds a record to a batch and returns immediately. Await its result, or call `flush` to wait for all records. With
`enable.idempotence` (the default), the records of a partition are written once and in the order in which they were sent.
"""

from __future__ import annotations

import asyncio
import logging
import random
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Final, Self, final

from odradek.base.errors import Misuse, SettingError
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.errors import BufferFull as BufferFull
from odradek.client.errors import ClientError, DeliveryFailed, NoBrokersAvailable, OperationTimedOut, TransactionAborted
from odradek.client.formats.resolution import KeyType, ValueType, serializer_for
from odradek.client.history.write_history import WriteHistory
from odradek.client.keywords import (
    Acks,
    CompressionType,
    SaslMechanism,
    SecurityProtocol,
    client_settings,
)
from odradek.client.metrics.core.client_metrics import metrics_of_producer
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.metrics.optional_tracing import tracing_of
from odradek.client.metrics.telemetry import Telemetry
from odradek.client.producer import exit_status
from odradek.client.producer.bulk_sending import BulkSending
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.failures import OnFailure, UnretrievedFailures
from odradek.client.producer.interceptors import Interceptor, notify_interceptors
from odradek.client.producer.limits import limits_of
from odradek.client.producer.partitioner_forms import as_partitioner
from odradek.client.producer.placement import Partitioner, RecordPlacement, WaitingRecord, as_client_error
from odradek.client.producer.retention_check import check_retention
from odradek.client.producer.sender import Sender
from odradek.client.producer.transactional_sending import CLEANUP_S, TransactionalSending
from odradek.client.producer.transactions import ProducerIdentity
from odradek.client.producer.unfinished_records import UnfinishedRecords
from odradek.client.record_types import SentKey, SentValue
from odradek.client.runtime.abandonment import ClosedWhenAbandoned
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.exception_in_flight import ExceptionInFlight
from odradek.client.runtime.forks import FORKED, watch_for_fork
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.client.serialization import PairSerializer, RecordSerializer, Serializer, function_serializer, pair_serializer
from odradek.config.client import producer_settings as setting
from odradek.config.client.common_settings import (
    BOOTSTRAP_SERVERS,
    CLIENT_ID,
    ENABLE_METRICS_PUSH,
    METADATA_MAX_AGE_MS,
    REQUEST_TIMEOUT_MS,
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS,
)
from odradek.config.client.load import Given
from odradek.records.compression import Codec, codec_named

log = logging.getLogger("odradek.client")

ROUND_ROBIN: Final = ("org.apache.kafka.clients.producer.RoundRobinPartitioner", "RoundRobinPartitioner")
_LEVELS: Final = {
    Codec.GZIP: setting.COMPRESSION_GZIP_LEVEL,
    Codec.LZ4: setting.COMPRESSION_LZ4_LEVEL,
    Codec.ZSTD: setting.COMPRESSION_ZSTD_LEVEL,
}


@final
class Producer(BulkSending[SentKey, SentValue], TransactionalSending, ClosedWhenAbandoned):
    """Writes records. Common settings are keywords, and `settings` takes any setting by its Kafka name.

    >>> async with Producer("127.0.0.1:9092", {"max.block.ms": 5000}, linger_ms=20) as producer:
    ...     written = await producer.send("drinks", "tea", key="anna")
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        acks: Acks | None = None,
        compression_type: CompressionType | None = None,
        linger_ms: int | None = None,
        batch_size: int | None = None,
        delivery_timeout_ms: int | None = None,
        enable_idempotence: bool | None = None,
        transactional_id: str | None = None,
        client_id: str | None = None,
        security_protocol: SecurityProtocol | None = None,
        sasl_mechanism: SaslMechanism | None = None,
        sasl_username: str | None = None,
        sasl_password: str | None = None,
        key: KeyType[SentKey] | None = None,
        value: ValueType[SentValue] | None = None,
        key_serializer: Serializer | RecordSerializer | None = None,
        value_serializer: Serializer | RecordSerializer | None = None,
        partitioner: Partitioner | None = None,
        interceptors: Sequence[Interceptor] = (),
        on_failure: OnFailure | None = None,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
        time_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        """`key` and `value` take a type or a serde, as in `value=Order`. Without them or a serializer, keys and values are bytes or text.

        `on_failure` receives the failures that the program has not retrieved after a second. `flush` and `close` then raise none.

        `time_ns` is the clock for record timestamps.

        Raises:
            SettingError: a setting is unknown, has an invalid value, or conflicts with its keyword.
            Misuse: settings contradict each other, `key` or `value` is invalid, or a serializer or the partitioner has no known form.
        """
        key_serializer = serializer_for("key", key, key_serializer)
        value_serializer = serializer_for("value", value, value_serializer)
        self._settings = client_settings(
            setting.PRODUCER_SETTINGS,
            bootstrap,
            settings,
            acks=acks,
            compression_type=compression_type,
            linger_ms=linger_ms,
            batch_size=batch_size,
            delivery_timeout_ms=delivery_timeout_ms,
            enable_idempotence=enable_idempotence,
            transactional_id=transactional_id,
            client_id=client_id,
            security_protocol=security_protocol,
            sasl_mechanism=sasl_mechanism,
            sasl_username=sasl_username,
            sasl_password=sasl_password,
        )
        if self._settings[setting.PARTITIONER_RACK_AWARE] and not self._settings[setting.CLIENT_RACK]:
            raise SettingError("partitioner.rack.aware needs client.rack, the rack of this producer")
        self._limits = limits_of(self._settings)
        super().__init__(buffer_size=self._settings[setting.BUFFER_MEMORY])
        self._block_s = self._settings[setting.MAX_BLOCK_MS] / 1_000
        self._has_serializers = key_serializer is not None, value_serializer is not None
        self._frame_notes = set()
        self._key_serializer = None if key_serializer is None else function_serializer(key_serializer, "key_serializer")
        self._value_serializer = None if value_serializer is None else function_serializer(value_serializer, "value_serializer")
        # Used only for serializers that need the headers, because it is slower.
        self._pair_serializer: PairSerializer | None = None
        if self._has_serializers != (self._key_serializer is not None, self._value_serializer is not None):
            self._pair_serializer = pair_serializer(key_serializer, value_serializer)
            self._key_serializer = self._value_serializer = None
        self._partitioner = as_partitioner(partitioner)
        self._interceptors = interceptors
        self._on_failure = on_failure
        self._exception_in_flight = ExceptionInFlight()
        self._rng = rng or random.Random()
        self._time_ns = time_ns
        identity = ClientIdentity(self._settings[CLIENT_ID] or "odradek-producer", VERSION)
        addresses = parse_addresses(",".join(self._settings[BOOTSTRAP_SERVERS]))
        self._pool = NodePool(
            addresses,
            identity,
            connector=connector or connector_for(self._settings, token),
            rng=self._rng,
            connect_timeout_s=self._settings[SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000,
        )
        self._accumulator = Accumulator(self._limits)
        self._tasks = ClientTasks(self._background._give_up)
        self._telemetry: Telemetry | None = None
        self._is_open = self._is_closing = self._is_forked = self._sees_each_record = False
        self._closed = asyncio.Event()
        # Runs the program's callbacks. The blocking producer releases its lock for them.
        self._call_program: Callable[[Callable[[], object]], object] = lambda callback: callback()

    # Lifecycle

    async def start(self) -> Self:
        """Start the producer, as `async with` does. Only a transactional producer needs the cluster to be reachable now.

        >>> producer = await Producer("127.0.0.1:9092").start()
        >>> await producer.close()
        """
        self._check_not_started()
        await self._background._open()
        self._expect_close()
        return self

    async def _open(self) -> None:
        await self._pool.__aenter__()
        watch_for_fork(self, Producer._on_fork)
        self._loop = asyncio.get_running_loop()
        self._loop_thread_id = threading.get_ident()
        clock = self._loop.time
        self._failures = UnretrievedFailures(None if self._on_failure is None else self._call_on_failure)
        self._requester = requester = Requester(self._pool, request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000)
        self._leaders = TopicLeaders(
            requester,
            age_ms_max=self._settings[METADATA_MAX_AGE_MS],
            may_create=self._settings[setting.ALLOW_AUTO_CREATE_TOPICS],
            on_change=self._on_topics,
            on_rejection=self._on_rejection,
            idle_ms_max=self._settings[setting.METADATA_MAX_IDLE_MS],
            call_in_loop=self._call_in_loop,
        )
        self._placement = RecordPlacement(
            self._accumulator,
            self._leaders,
            sticky_bytes=self._limits.batch_size,
            record_size_max=self._limits.request_size,
            buffer_size=self._buffer_size,
            are_keys_ignored=self._settings[setting.PARTITIONER_IGNORE_KEYS],
            is_adaptive=self._settings[setting.ADAPTIVE_PARTITIONING],
            is_in_turn=self._settings[setting.PARTITIONER_CLASS] in ROUND_ROBIN,
            preferred_rack=self._settings[setting.CLIENT_RACK] if self._settings[setting.PARTITIONER_RACK_AWARE] else None,
            partitioner=self._partitioner,
            key_serializer=self._key_serializer,
            value_serializer=self._value_serializer,
            pair_serializer=self._pair_serializer,
            wait_s=self._block_s,
            # The blocking producer sends from threads that have no running loop.
            now_ms=lambda: int(clock() * 1_000),
            time_ns=self._time_ns,
            rng=self._rng,
            hurry=self._hurry,
            wake=self._wake,
            on_failure=self._on_record_failed,
        )
        self._unfinished = UnfinishedRecords(self._accumulator, self._placement, self._wake)
        self._accumulator.on_failure = self._on_batch_failed
        codec = codec_named(self._settings[setting.COMPRESSION_TYPE])
        level = _LEVELS.get(codec)
        transactional_id = self._settings[setting.TRANSACTIONAL_ID]
        self._sender = Sender(
            self._accumulator,
            requester,
            self._leaders,
            acks={"all": -1, "-1": -1, "0": 0, "1": 1}[self._settings[setting.ACKS]],
            codec=codec,
            level=None if level is None else self._settings[level],
            request_timeout_ms=self._settings[REQUEST_TIMEOUT_MS],
            in_flight_max=self._limits.in_flight,
            transactional_id=transactional_id,
            now_ms=monotonic_ms,
        )
        self._identity = ProducerIdentity(
            requester,
            self._accumulator,
            self._sender,
            transactional_id=transactional_id,
            timeout_ms=self._settings[setting.TRANSACTION_TIMEOUT_MS],
            wait_s=self._block_s,
        )
        self._tracing = tracing_of(self._settings[CLIENT_ID] or "odradek-producer")
        self._tasks.begin(self._leaders.run(), "topics")
        self._tasks.begin(self._sender.run(), "sender").add_done_callback(self._on_sender_done)
        if self._limits.is_idempotent and transactional_id is None:
            self._tasks.begin(self._identity.run(), "producer identity")
        if self._settings[ENABLE_METRICS_PUSH]:
            self._telemetry = Telemetry(
                self._pool,
                lambda: metrics_of_producer(self.statistics()),
                lambda: {"transactional_id": transactional_id},
                request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000,
                now_ms=monotonic_ms,
                time_ns=self._time_ns,
            )
            self._tasks.begin(self._telemetry.run(), "metrics")
        self._is_open = True
        self._watch_for_exit()
        self._sees_each_record = bool(self._interceptors) or self._pair_serializer is not None or self._tracing is not None
        self._is_plain = transactional_id is None and not self._interceptors and self._tracing is None
        if transactional_id is not None:
            try:
                await self._identity.begin_transactional()
            except BaseException:
                await self._end()
                raise

    def _check_not_started(self) -> None:
        if self._is_open or self._is_closing:
            raise Misuse("a producer can be started only once: create a new one")

    def _watch_for_exit(self) -> None:
        """A program can end without closing the producer, and even without cancelling the tasks of its loop."""
        key, reference = id(self), weakref.ref(self)

        def find_pending() -> DeliveryFailed | None:
            producer = reference()
            if producer is None or not (count := producer._unfinished.count):
                return None
            return DeliveryFailed(count, None, ClientError("the program exited before they were acknowledged"))

        if self._on_failure is None:
            exit_status.watch(key, find_pending)
        self._forget_exit = weakref.finalize(self, exit_status.forget, key)
        self._forget_exit.atexit = False

    async def close(self, *, timeout_s: float | None = None) -> None:
        """Flush, abort a transaction that is still open, and disconnect. Records that are pending after `timeout_s` fail.

        Without `timeout_s`, `max.block.ms` and `delivery.timeout.ms` limit the wait. A second call waits for the first.

        Raises:
            DeliveryFailed: records have failed, and the program has not retrieved their errors. The producer is closed anyway.
                If another exception is in flight, that one gets a note instead.

        >>> await producer.close()
        """
        in_flight = self._exception_in_flight.find()
        await self._close(timeout_s=timeout_s)
        self._raise_after_close(in_flight, is_certain=False)

    def _raise_after_close(self, in_flight: BaseException | None, *, is_certain: bool) -> None:
        """`is_certain` is false if the program may be in an `except` clause, which would discard a note along with `in_flight`."""
        if self._is_forked or not self._closed.is_set():
            return
        if in_flight is None or _is_successful_exit(in_flight):
            if (failure := self._failures.take(self._failures.serial)) is not None:
                raise failure
            return
        self._failures.report()
        if (failure := self._failures.peek()) is not None:
            in_flight.add_note(str(failure))
        if is_certain:
            self._failures.take(self._failures.serial)

    async def _close_abandoned(self) -> None:
        await self._close_and_log()

    async def _close_and_log(self, timeout_s: float | None = None) -> None:
        """Close a producer that the program has not closed. Its failures fail the process at its exit."""
        await self._close(timeout_s=timeout_s)
        self._failures.report()

    async def _close(self, *, timeout_s: float | None = None) -> None:
        self._note_close()
        if self._is_forked or not (self._is_open or self._is_closing):
            return
        if self._is_closing:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._closed.wait()
            return
        self._is_closing = True
        self._is_plain = False
        if self._identity.is_left_open:
            self._report_open_transaction()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._wait_for_deliveries()
                    await self._abort_unfinished_transaction()
        finally:
            await self._end()

    def _report_open_transaction(self) -> None:
        if record_count := self._identity.finished_record_count + self._unfinished.count:
            error = TransactionAborted("the producer was closed with an open transaction, which is aborted; commit it before close()")
            self._failures.add_transaction(record_count, error)

    async def _abort_unfinished_transaction(self) -> None:
        """Otherwise `read_committed` consumers would have to wait for `transaction.timeout.ms`."""
        if self._identity.is_in_transaction and self._tasks.failure is None:
            with suppress(ClientError, TimeoutError, Misuse):
                async with asyncio.timeout(CLEANUP_S):
                    await self._abort()

    async def _end(self) -> None:
        self._is_open = self._is_plain = False
        self._is_closing = True
        self._identity.close()
        try:
            await self._tasks.end()
        finally:
            self._give_up(ClientError("the producer was closed before the record was acknowledged"))
            try:
                # Let callbacks and waiting tasks retrieve their errors.
                await asyncio.sleep(0)
                if self._telemetry is not None:
                    await self._telemetry.end()
            finally:
                self._forget_exit()
                if self._on_failure is not None:
                    self._failures.report()
                try:
                    await self._pool.__aexit__(None, None, None)
                finally:
                    self._closed.set()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._close(timeout_s=close_timeout_s(error))
        self._raise_after_close(error, is_certain=True)

    def _on_fork(self) -> None:
        self._is_forked = True
        self._is_plain = False

    # Records

    def _send_watched(
        self, topic: str, key: Any, value: Any, partition: int | None, headers: Headers | None, timestamp_ms: int | None
    ) -> Delivery | WaitingRecord:
        self._check_may_send()
        if not self._interceptors and self._tracing is None:
            return self._placement.send(topic, key, value, partition, headers, timestamp_ms)
        for interceptor in self._interceptors:
            key, value = interceptor.on_send(topic, key, value)
        span = None
        if self._tracing is not None:
            span, headers = self._tracing.sending(topic, headers)
        try:
            sent = self._placement.send(topic, key, value, partition, headers, timestamp_ms)
        except Exception as error:
            rejected = Delivery(0, self._hurry)
            rejected.fail(as_client_error(error))
            self._report_to_hooks(rejected, span)
            raise
        self._report_to_hooks(sent if isinstance(sent, Delivery) else sent.delivery, span)
        return sent

    def _report_to_hooks(self, delivery: Delivery, span: Any) -> None:
        """End the span and notify the interceptors when `delivery` is done."""
        if self._tracing is not None and span is not None:
            self._tracing.end_with(span, delivery)
        if self._interceptors:
            notify = partial(notify_interceptors, self._interceptors, delivery)
            delivery.when_done(partial(self._background._schedule_callback, notify))

    def _schedule_callback(self, callback: Callable[[], object]) -> None:
        if self._loop.is_closed():
            callback()
        else:
            self._loop.call_soon(self._call_program, callback)

    def _check_open(self) -> None:
        if self._is_forked:
            raise Misuse(FORKED)
        if not self._is_open or self._is_closing:
            raise Misuse("the producer is not open: use `async with Producer(...) as producer`")
        self._tasks.check()

    def _check_may_send(self) -> None:
        self._check_open()
        self._identity.check_may_send()

    def _fail_transaction(self, error: ClientError) -> None:
        self._identity.fail(error)

    async def wait_for_buffer_space(self) -> None:
        """Wait until half of `buffer.memory` is free, and enough for the last record that raised `BufferFull`.

        Raises:
            OperationTimedOut: the buffer is still full after `max.block.ms`.

        >>> await producer.wait_for_buffer_space()
        """
        self._check_open()
        needed, self._placement.size_rejected = self._placement.size_rejected, 0
        await self._unfinished.until_at_most(min(self._buffer_size // 2, self._buffer_size - needed), self._block_s)

    async def flush(self, *, timeout_s: float | None = None) -> None:
        """Send the buffered records without lingering, and wait until they are delivered or have failed.

        It does not wait for records that are sent later.

        Raises:
            DeliveryFailed: records have failed, and the program has not retrieved their errors. The producer remains usable.
            OperationTimedOut: records are still pending after `timeout_s`. The producer keeps trying to deliver them.

        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.flush()
        >>> delivery.is_done
        True
        """
        await self._flush(timeout_s, None)

    async def _flush(self, timeout_s: float | None, since_serial: int | None) -> None:
        """Also raise the failures after `since_serial` that the flush of another thread or task has raised. None stands for now."""
        if self._is_forked:
            raise Misuse(FORKED)
        if not self._is_open:
            return
        if since_serial is None:
            since_serial = self._failures.serial
        await self._wait_for_deliveries(timeout_s)
        if self._failures.may_raise(since_serial):
            # Let callbacks and waiting tasks retrieve their errors.
            await asyncio.sleep(0)
            if (failure := self._failures.take(since_serial)) is not None:
                raise failure

    async def _wait_for_deliveries(self, timeout_s: float | None = None) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await self._unfinished.flush()
                await self._sender.until_read()
        except TimeoutError:
            raise OperationTimedOut(f"records are still pending after {timeout_s:g} s") from None

    async def _flush_and_log(self, timeout_s: float) -> None:
        """Flush, and log the failed records now, because the process is about to end."""
        await self._wait_for_deliveries(timeout_s)
        self._failures.report()

    async def retention_warning(self, topic: str, *, size_bytes: int = 0) -> str | None:
        """Return a warning with the remedy if the topic's `retention.bytes` is about to delete a load of this size.

        >>> await producer.retention_warning("drinks", size_bytes=1 << 30) is None
        True
        """
        partition_bytes = size_bytes // await self.partitions(topic)
        return await check_retention(self._requester, topic, partition_bytes)

    async def partitions(self, topic: str, *, timeout_s: float | None = None, refresh: bool = False) -> int:
        """Return the number of partitions of a topic.

        `timeout_s` replaces `max.block.ms`, and makes the call fail immediately if the cluster has never been reachable.
        `refresh` also starts a metadata update, so that later calls and records use partitions that were just added.

        Raises:
            ClientError: the broker returns an error for the topic, or its metadata does not arrive in time.

        >>> await producer.partitions("drinks")
        1
        """
        self._check_open()
        if refresh:
            self._leaders.doubt([topic])
        if (described := self._leaders.topic(topic)) is not None:
            return len(described.partitions)
        try:
            async with asyncio.timeout(self._block_s if timeout_s is None else timeout_s):
                while (described := self._leaders.topic(topic)) is None:
                    if (refusal := self._placement.refusal(topic)) is not None:
                        raise refusal
                    if timeout_s is not None and isinstance(self._leaders.last_error, NoBrokersAvailable):
                        raise self._leaders.last_error
                    if (rejection := self._leaders.rejection) is not None:
                        raise rejection
                    await asyncio.sleep(0.01)
        except TimeoutError:
            late = self._placement.unknown(topic, timeout_s)
            raise late from late.__cause__
        return len(described.partitions)

    def statistics(self) -> Statistics:
        """Return counters of the delivered, failed and buffered records.

        >>> written = await producer.send("drinks", "tea")
        >>> producer.statistics().records
        1
        """
        return self._accumulator.counters.statistics(self._unfinished.size)

    def track_history(self) -> WriteHistory:
        """From now on, notice if a log loses records that it has acknowledged with `acks=all`, as it does in a restore.

        >>> history = producer.track_history()
        >>> written = await producer.send("drinks", "tea")
        >>> await history.check(timeout_s=30)
        >>> history.loss is None
        True
        """
        if not self._is_open:
            raise Misuse("the producer is not open: use `async with Producer(...) as producer`")
        return self._sender.track_history()

    def _correct_timestamps_with(self, correction: Callable[[str, int], Callable[[int], int] | None]) -> None:
        """For Streams; see `Accumulator.timestamp_correction`."""
        self._accumulator.timestamp_correction = correction

    # Callbacks

    def _on_batch_failed(self, batch: PendingBatch) -> None:
        # The commit reports the failures of a transaction.
        if not batch.is_transactional:
            self._failures.add_batch(batch)

    def _on_record_failed(self, topic: str, delivery: Delivery) -> None:
        if not self._identity.is_in_transaction:
            self._failures.add_record(topic, delivery)

    def _call_on_failure(self, failure: DeliveryFailed) -> None:
        assert self._on_failure is not None
        try:
            self._call_program(partial(self._on_failure, failure))
        except Exception:  # from the application's code
            log.exception("on_failure has raised an exception for this failure: %s", failure)

    def _on_sender_done(self, task: asyncio.Task[None]) -> None:
        if task.cancelled() and self._is_open:
            # `asyncio.run` cancels all remaining tasks when it ends.
            self._tasks.failure = ClientError("the event loop was shut down before the producer was closed")
            self._give_up(self._tasks.failure)
            self._failures.report()

    def _on_topics(self) -> None:
        self._placement.on_topics()
        if self._telemetry is not None:
            self._telemetry.on_connected()
        self._sender.wake()

    def _on_rejection(self, error: ClientError) -> None:
        self._placement.give_up_all(error)

    def _give_up(self, error: ClientError) -> None:
        self._is_plain = False
        self._accumulator.give_up_all(error)
        self._placement.give_up_all(error)

    def _wake(self) -> None:
        self._call_in_loop(self._sender.wake)

    def _call_in_loop(self, wake: Callable[[], None]) -> None:
        """A caller of the blocking `send` must not wake a task itself: Ctrl-C halfway through would leave the task asleep forever."""
        if threading.get_ident() == self._loop_thread_id:
            wake()
        elif not self._loop.is_closed():
            self._loop.call_soon(wake)

    def _hurry(self) -> None:
        """A delivery is awaited, so batches need not linger, unless the user has set `linger.ms`."""
        if not self._settings.is_given(setting.LINGER_MS):
            self._accumulator.is_hurried = True
        self._sender.wake()


def close_timeout_s(error: BaseException | None) -> float | None:
    """How long leaving the producer's block may take. An error should surface soon, but `sys.exit` is an ordinary way to end."""
    return None if error is None or isinstance(error, SystemExit) else CLEANUP_S


def _is_successful_exit(error: BaseException) -> bool:
    return isinstance(error, SystemExit) and not error.code
