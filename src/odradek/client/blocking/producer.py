"""The producer for programs without an event loop."""

from __future__ import annotations

import atexit
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Self, final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.blocking.delivery_future import DeliveryFuture
from odradek.client.blocking.direct_send import CLOSED_INSIDE, DirectSend
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BufferFull, ClientError
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.producer import producer as asynchronous_producer
from odradek.client.producer.consumed_batch import ConsumedBatch, check_source
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import RecordMetadata
from odradek.client.producer.placement import WaitingRecord, as_client_error
from odradek.client.serialization import UnreadableRecord

if TYPE_CHECKING:
    from odradek.client.blocking.consumer import Consumer

# How long the interpreter's exit waits for the records of a producer that was not closed.
AT_EXIT_S: Final = 30.0


@final
class Producer:
    """The blocking form of `odradek.client.Producer`, with the same arguments. Threads may share it.

    >>> with Producer("127.0.0.1:9092") as producer:
    ...     written = producer.send("drinks", "tea", key="anna").result()
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._producer = asynchronous_producer.Producer(*arguments, **options)
        self._thread = LoopThread()
        self._thread.log_unlocked()
        self._producer._call_program = self._thread.unlocked
        self._direct = DirectSend(self._producer, self._thread, DeliveryFuture, self._send_when_it_fits)
        self._send = self._direct.send

    def start(self) -> Self:
        """Start the producer, as `with` does. If the program exits without closing it, it is flushed for up to 30 seconds.

        >>> producer = Producer("127.0.0.1:9092").start()
        >>> producer.close()
        """
        self._producer._check_not_started()
        try:
            self._thread.run(self._producer.start())
        except BaseException:
            self.close(timeout_s=0)
            raise
        atexit.register(self._close_at_exit)
        return self

    def close(self, *, timeout_s: float | None = None) -> None:
        """Flush, abort a transaction that is still open, and disconnect. Records that are pending after `timeout_s` fail and are logged.

        >>> producer.close()
        """
        if self._thread.is_inside_send:
            self._direct.is_closed_inside = True
            self._producer._accumulator.discard_partial_records()
        self._thread.finish(lambda: self._producer.close(timeout_s=timeout_s))
        atexit.unregister(self._close_at_exit)

    def _close_at_exit(self) -> None:
        self.close(timeout_s=AT_EXIT_S)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close(timeout_s=asynchronous_producer.close_timeout_s(error))

    def send(
        self,
        topic: str,
        value: Any = None,
        *,
        key: Any = None,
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
        future: Future[RecordMetadata] = self._send(topic, key, value, partition, headers, timestamp_ms)
        return future

    def _send_when_it_fits(self, topic: str, record: WaitingRecord) -> None:
        try:
            is_accepted = False
            while not is_accepted:
                self._wait_for_buffer_space()
                with self._thread.lock:
                    is_accepted = self._producer._send_serialized(topic, record)
        except Exception as error:
            with self._thread.lock:
                record.delivery.fail(as_client_error(error))
            raise
        except BaseException:
            # The record may be in a new batch of which the sender has not been notified.
            self._thread.post(self._producer._wake)
            raise
        if self._direct.is_closed_inside:
            raise Misuse(CLOSED_INSIDE)

    def _wait_for_buffer_space(self) -> None:
        try:
            if self._thread.is_current:
                raise BufferFull("buffer.memory is full, and a callback cannot wait for buffer space: send from another thread")
            self._thread.run(self._producer.wait_for_buffer_space())
        except ClientError as error:
            with self._thread.lock:
                self._producer._fail_transaction(error)
            raise

    def send_many(self, topic: str, values: Iterable[Any], **options: Any) -> int:
        """Send one record for each value, and wait until all are delivered. The options are those of the asyncio `send_many`.

        The iterables are read in the client's thread.

        >>> producer.send_many("drinks", ["tea", "coffee"], keys=["anna", "ben"])
        2
        """
        return self._thread.run(self._producer.send_many(topic, values, **options))

    def flush(self, *, timeout_s: float | None = None) -> None:
        """Wait until the records that were sent before are delivered or have failed. Raises OperationTimedOut after `timeout_s`.

        >>> delivery = producer.send("drinks", "tea")
        >>> producer.flush()
        >>> delivery.done()
        True
        """
        self._thread.run(self._producer.flush(timeout_s=timeout_s))

    def partitions(self, topic: str, *, timeout_s: float | None = None) -> int:
        """Return the number of partitions of a topic.

        >>> producer.partitions("drinks")
        1
        """
        return self._thread.run(self._producer.partitions(topic, timeout_s=timeout_s))

    def statistics(self) -> Statistics:
        """Return counters of the delivered, failed and buffered records.

        >>> written = producer.send("drinks", "tea").result()
        >>> producer.statistics().records
        1
        """
        with self._thread.lock:
            return self._producer.statistics()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commit everything that the block sends, or abort it if the block raises or any record fails.

        >>> with Producer("127.0.0.1:9092", {"transactional.id": "till"}) as producer, producer.transaction():
        ...     delivery = producer.send("drinks", "tea")
        """
        has_begun = False
        try:
            self._thread.run(self._producer._begin_next())
            has_begun = True
            yield
            self.commit_transaction()
        except BaseException as error:
            # Ctrl-C can interrupt the first call after the transaction has begun.
            if (has_begun or not isinstance(error, Exception)) and self._thread.is_usable:
                self._thread.run(self._producer._abort_after(error))
            raise

    @contextmanager
    def transaction_from(
        self, consumer: Consumer, count_max: int | None = None, *, timeout_s: float | None = None
    ) -> Iterator[ConsumedBatch]:
        """Read the next records from `consumer`, and commit their offsets in one transaction with everything that the block sends.

        It aborts, rewinds and retries like the asyncio `transaction_from`.

        >>> from odradek.client.blocking import Consumer
        >>> settings = {"group.id": "blocking-copy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        >>> with Consumer("127.0.0.1:9092", settings) as consumer:
        ...     consumer.subscribe("orders")
        ...     with producer.transaction_from(consumer) as records:
        ...         for record in records:
        ...             delivery = producer.send("drinks", record.value.upper())
        >>> records.is_committed
        True
        """
        check_source(is_auto_committing=consumer.is_auto_committing, group_id=consumer.membership.group_id)
        self._thread.run(self._producer._prepare_next())
        has_begun = False
        try:
            # Inside the `try`, because Ctrl-C can arrive just after the records were returned.
            batch = ConsumedBatch(consumer.get_many(count_max, timeout_s=timeout_s))
            offsets, membership = consumer.offsets_to_commit() if batch else {}, consumer.membership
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
        self._thread.call(self._producer.begin_transaction)

    def commit_transaction(self) -> None:
        """Flush and commit. If this raises, call `abort_transaction` before the next transaction.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> producer.commit_transaction()
        """
        self._thread.run(self._producer.commit_transaction())

    def abort_transaction(self) -> None:
        """Abort the transaction. Its unsent records fail with `TransactionAborted`.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> producer.abort_transaction()
        """
        self._thread.run(self._producer.abort_transaction())

    def send_offsets_to_transaction(self, offsets: Mapping[TopicPartition, int | OffsetAndMetadata], group: GroupMembership | str) -> None:
        """Commit a group's offsets with the transaction.

        >>> with producer.transaction():
        ...     producer.send_offsets_to_transaction({TopicPartition("orders", 0): 3}, "stock")
        """
        self._thread.run(self._producer.send_offsets_to_transaction(offsets, group))
