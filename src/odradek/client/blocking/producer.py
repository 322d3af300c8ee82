"""The producer for programs without an event loop."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Self, final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.arguments import check_timestamp
from odradek.client.blocking.abrupt_exit import DeliveryWait, child_may_end_abruptly, is_daemon_worker, is_importing_for_worker
from odradek.client.blocking.delivery_future import DeliveryFuture
from odradek.client.blocking.direct_send import DirectSend
from odradek.client.blocking.flushing_threads import FlushingThreads
from odradek.client.blocking.lifetime import Lifetime
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.blocking.per_process import PerProcessClient
from odradek.client.connection.streams import Connector, TokenSource
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.formats.resolution import KeyType, ValueType
from odradek.client.frames.serializers import BatchSerializer
from odradek.client.keywords import (
    Acks,
    CompressionType,
    SaslMechanism,
    SecurityProtocol,
)
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.producer import producer as asynchronous_producer
from odradek.client.producer.consumed_batch import ConsumedBatch
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import RecordMetadata
from odradek.client.producer.failures import OnFailure
from odradek.client.producer.interceptors import Interceptor
from odradek.client.producer.placement import Partitioner
from odradek.client.producer.transactions import TransactionBlock
from odradek.client.record_types import Key, SentKey, SentValue, Value
from odradek.client.runtime.forks import watch_for_fork
from odradek.client.serialization import RecordSerializer, Serializer, UnreadableRecord
from odradek.config.client.load import Given
from odradek.config.client.producer_settings import TRANSACTIONAL_ID

if TYPE_CHECKING:
    from odradek.client.blocking.consumer import Consumer


@final
class Producer(PerProcessClient[asynchronous_producer.Producer[Any, Any]], Generic[SentKey, SentValue]):
    """The blocking form of `odradek.client.Producer`, with the same arguments. Threads and forked children may share it.

    >>> with Producer("127.0.0.1:9092") as producer:
    ...     written = producer.send("drinks", "tea", key="anna").result()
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
        new_producer = partial(
            asynchronous_producer.Producer,
            bootstrap,
            dict(settings or {}),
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
            key=key,
            value=value,
            key_serializer=key_serializer,
            value_serializer=value_serializer,
            partitioner=partitioner,
            interceptors=interceptors,
            on_failure=on_failure,
            connector=connector,
            token=token,
            rng=rng,
            time_ns=time_ns,
        )
        super().__init__(new_producer)
        # None until the producer is started in this process.
        self._direct: DirectSend | None = None
        self._delivery_wait: DeliveryWait | None = None
        # Whether a pool's worker has started the producer without a `with` block.
        self._outlives_task = False

    def start(self) -> Self:
        """Start the producer, as `with` does. If the program exits without closing it, it is flushed for up to 30 seconds.

        If records fail in that case, the process exits with status 120.

        >>> producer = Producer("127.0.0.1:9092").start()
        >>> producer.close()
        """
        self._outlives_task = is_daemon_worker()
        return self.__enter__()

    def _open(self) -> LoopThread:
        thread, producer = LoopThread(), self._client
        thread.log_unlocked()
        producer._call_program = thread.unlocked
        try:
            thread.run(producer.__aenter__())
        except BaseException:
            thread.finish(partial(producer._close, timeout_s=0))
            raise
        Lifetime(self, thread, producer._close_and_log, producer)
        watch_for_fork(self, Producer._on_fork)
        stays_open = self._thread is not None or is_importing_for_worker() or self._outlives_task
        must_wait = stays_open and child_may_end_abruptly() and producer._settings[TRANSACTIONAL_ID] is None
        self._delivery_wait = DeliveryWait(producer, thread) if must_wait else None
        direct = DirectSend(producer, thread, DeliveryFuture)
        self._flushing_threads = FlushingThreads(producer._failures, direct)
        self._direct = direct
        return thread

    def _on_fork(self) -> None:
        self._direct = None

    def _reopen(self) -> LoopThread:
        if self._client._settings[TRANSACTIONAL_ID] is not None:
            raise Misuse(
                "this transactional producer was started before the process forked, and two processes would fence each other: "
                "create one in each process, with its own transactional.id"
            )
        return super()._reopen()

    def _opened_direct(self) -> DirectSend:
        self._opened().check_not_forked()
        assert self._direct is not None
        return self._direct

    def close(self, *, timeout_s: float | None = None) -> None:
        """Flush, abort a transaction that is still open, and disconnect. Records that are pending after `timeout_s` fail.

        Raises:
            DeliveryFailed: as in the asyncio `close`.

        >>> producer.close()
        """
        self._close(timeout_s, self._client._exception_in_flight.find(), is_certain=False)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._close(asynchronous_producer.close_timeout_s(error), error, is_certain=True)

    def _close(self, timeout_s: float | None, in_flight: BaseException | None, *, is_certain: bool) -> None:
        if self._thread is None:
            return
        if self._direct is not None and self._thread.is_inside_send:
            self._direct.is_closed_inside = True
            self._client._accumulator.discard_partial_records()
        self._thread.finish(partial(self._client._close, timeout_s=timeout_s))
        self._client._raise_after_close(in_flight, is_certain=is_certain)

    def send(
        self,
        topic: str,
        value: SentValue | None = None,
        *,
        key: SentKey | None = None,
        partition: int | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> Future[RecordMetadata]:
        """Serialize a record in the calling thread and add it to a batch. This blocks only while `buffer.memory` is full.

        Raises:
            OperationTimedOut: the buffer is still full after `max.block.ms`, and the record was not accepted.
            Misuse: the record is larger than `max.request.size` or cannot be encoded, or the producer cannot send now.

        >>> producer.send("drinks", "tea", key="anna").result().partition
        0
        """
        if timestamp_ms is not None:
            check_timestamp(timestamp_ms)
        future: Future[RecordMetadata] = (self._direct or self._opened_direct()).send(topic, key, value, partition, headers, timestamp_ms)
        if self._delivery_wait is not None:
            self._delivery_wait.wait(future)
        return future

    def send_frame(
        self,
        topic: str,
        frame: object,
        *,
        key: str | None = None,
        timestamp: str | None = None,
        serializer: BatchSerializer | RecordSerializer | Serializer | None = None,
    ) -> int:
        """Send each row of an Arrow table, or of a pandas or Polars frame, and wait until all are delivered. See the asyncio `send_frame`.

        >>> import pyarrow as pa
        >>> producer.send_frame("drinks", pa.table({"guest": ["anna", "ben"], "cups": [2, 1]}), key="guest")
        2
        """
        return self._opened().run(self._client.send_frame(topic, frame, key=key, timestamp=timestamp, serializer=serializer))

    def retention_warning(self, topic: str, *, size_bytes: int = 0) -> str | None:
        """Return a warning with the remedy if the topic's `retention.bytes` is about to delete a load of this size.

        >>> producer.retention_warning("drinks", size_bytes=1 << 30) is None
        True
        """
        return self._opened().run(self._client.retention_warning(topic, size_bytes=size_bytes))

    def send_many(
        self,
        topic: str,
        values: Iterable[SentValue | None],
        *,
        keys: Iterable[SentKey | None] | None = None,
        partitions: Iterable[int | None] | None = None,
        timestamps_ms: Iterable[int | None] | None = None,
        headers: Iterable[Headers | None] | None = None,
        flush: bool = True,
    ) -> int:
        """Send one record for each value, and wait until all are delivered. The options are those of the asyncio `send_many`.

        The iterables are read in the client's thread.

        >>> producer.send_many("drinks", ["tea", "coffee"], keys=["anna", "ben"])
        2
        """
        thread = self._opened()
        flush = flush or (self._delivery_wait is not None and child_may_end_abruptly())
        if not flush:
            self._flushing_threads.note_send()
        return thread.run(
            self._client.send_many(
                topic, values, keys=keys, partitions=partitions, timestamps_ms=timestamps_ms, headers=headers, flush=flush
            )
        )

    def flush(self, *, timeout_s: float | None = None) -> None:
        """Wait until the records that were sent before are delivered or have failed.

        Raises:
            DeliveryFailed: records have failed, and the program has not retrieved their errors. The producer remains usable.
            OperationTimedOut: records are still pending after `timeout_s`.

        >>> delivery = producer.send("drinks", "tea")
        >>> producer.flush()
        >>> delivery.done()
        True
        """
        if self._thread is None:
            return
        thread = self._opened()
        with self._flushing_threads.flushing() as since_serial:
            thread.run(self._client._flush(timeout_s, since_serial))

    def partitions(self, topic: str, *, timeout_s: float | None = None, refresh: bool = False) -> int:
        """Return the number of partitions of a topic.

        >>> producer.partitions("drinks")
        1
        """
        return self._opened().run(self._client.partitions(topic, timeout_s=timeout_s, refresh=refresh))

    def statistics(self) -> Statistics:
        """Return counters of the delivered, failed and buffered records.

        >>> written = producer.send("drinks", "tea").result()
        >>> producer.statistics().records
        1
        """
        with self._opened().lock:
            return self._client.statistics()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commit everything that the block sends, or abort it if the block raises or any record fails.

        >>> with Producer("127.0.0.1:9092", transactional_id="till") as producer, producer.transaction():
        ...     delivery = producer.send("drinks", "tea")
        """
        has_begun, block = False, TransactionBlock()
        try:
            self._opened().run(self._client._begin_next(block))
            has_begun = True
            yield
            self.commit_transaction()
        except BaseException as error:
            # First, because a second Ctrl-C can interrupt any call.
            block.has_raised = True
            # Ctrl-C can interrupt the first call after the transaction has begun.
            if (has_begun or not isinstance(error, Exception)) and self._opened().is_usable:
                self._opened().run(self._client._abort_after(error))
            raise

    @contextmanager
    def transaction_from(
        self, consumer: Consumer[Key, Value], count_max: int | None = None, *, timeout_s: float | None = None
    ) -> Iterator[ConsumedBatch[Key, Value]]:
        """Read the next records from `consumer`, and commit their offsets in one transaction with everything that the block sends.

        It aborts, rewinds and retries like the asyncio `transaction_from`.

        >>> from odradek.client.blocking import Consumer
        >>> with Consumer("127.0.0.1:9092", group_id="blocking-copy") as consumer:
        ...     consumer.subscribe("orders")
        ...     with producer.transaction_from(consumer) as records:
        ...         for record in records:
        ...             delivery = producer.send("drinks", record.value.upper())
        >>> records.is_committed
        True
        """
        consumer._leave_commits_to_transactions()
        self._opened().run(self._client._prepare_next())
        has_begun = False
        try:
            # Inside the `try`, because Ctrl-C can arrive just after the records were returned.
            batch = ConsumedBatch(consumer.get_many(count_max, timeout_s=timeout_s))
            # In this order, a topic that is recreated between the two calls cannot give its id to the old offsets.
            membership = consumer.membership
            offsets = consumer.offsets_to_commit() if batch else {}
            with self.transaction():
                has_begun = True
                yield batch
                batch.check_processed()
                self.send_offsets_to_transaction(offsets, batch.committer(membership, consumer.membership))
            batch.is_committed = True
        except BaseException as error:
            # `get_many` returned nothing in that case, and a rewind would undo the program's `seek` past an earlier unreadable record.
            if has_begun or not isinstance(error, UnreadableRecord):
                consumer.seek_to_committed()
            if not (has_begun and batch.will_be_retried(error)):
                raise

    def begin_transaction(self) -> None:
        """Begin a transaction.

        >>> producer.begin_transaction()
        >>> producer.commit_transaction()
        """
        self._opened().call(self._client.begin_transaction)

    def commit_transaction(self) -> None:
        """Flush and commit. If this raises, call `abort_transaction` before the next transaction.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> producer.commit_transaction()
        """
        self._opened().run(self._client.commit_transaction())

    def abort_transaction(self) -> None:
        """Abort the transaction. Its unsent records fail with `TransactionAborted`.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> producer.abort_transaction()
        """
        self._opened().run(self._client.abort_transaction())

    def send_offsets_to_transaction(self, offsets: Mapping[TopicPartition, int | OffsetAndMetadata], group: GroupMembership | str) -> None:
        """Commit a group's offsets with the transaction.

        >>> with producer.transaction():
        ...     producer.send_offsets_to_transaction({TopicPartition("orders", 0): 3}, "stock")
        """
        self._opened().run(self._client.send_offsets_to_transaction(offsets, group))
