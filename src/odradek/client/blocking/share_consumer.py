"""The share consumer for programs without an event loop.

It wraps the asyncio consumer, whose event loop runs in a background thread and renews the locks while the application works.
"""

from __future__ import annotations

import inspect
import random
from collections.abc import Callable, Coroutine, Iterable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from functools import partial
from types import TracebackType
from typing import Any, Generic, Self, TypeVar, final

from odradek.base.errors import Misuse
from odradek.client.blocking.lifetime import Lifetime
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.connection.streams import Connector, TokenSource
from odradek.client.consumer.errors import ConsumerClosed
from odradek.client.formats.resolution import KeyType, ValueType
from odradek.client.keywords import (
    SaslMechanism,
    SecurityProtocol,
)
from odradek.client.processing.core.options import OUTAGE_LIMIT_S, check_finished
from odradek.client.processing.core.retry import Retry
from odradek.client.processing.returned_work import wait_for_returned
from odradek.client.record_types import KeyOrBytes, ValueOrBytes
from odradek.client.serialization import Deserializer, RecordDeserializer
from odradek.client.share import consumer as asynchronous
from odradek.client.share.core.calls import Call
from odradek.client.share.core.locks import AcknowledgeType
from odradek.client.share.handlers import Processing
from odradek.client.share.record import ShareRecord, mark_seen
from odradek.config.client.load import Given

Result = TypeVar("Result")


@final
class ShareConsumer(Generic[KeyOrBytes, ValueOrBytes]):
    """The asyncio `ShareConsumer` without `await`, with the same arguments. Threads may share it.

    >>> with ShareConsumer("127.0.0.1:9092", group_id="packers") as consumer:
    ...     consumer.subscribe("orders")
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        group_id: str | None = None,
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
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
    ) -> None:
        self._consumer = asynchronous.ShareConsumer(
            bootstrap,
            settings,
            group_id=group_id,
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
            connector=connector,
            token=token,
            rng=rng,
        )
        self._thread: LoopThread | None = None
        self._is_stopping = False

    def start(self) -> Self:
        """Start the consumer, as `with` does.

        >>> consumer = ShareConsumer("127.0.0.1:9092", group_id="packers").start()
        >>> consumer.close()
        """
        if self._thread is None:
            self._thread = LoopThread()
            Lifetime(self, self._thread, self._consumer.close)
        self._run(self._consumer.__aenter__)
        return self

    def close(self, *, timeout_s: float = asynchronous.CLOSE_TIMEOUT_S) -> None:
        """Send the pending acknowledgements, release all other records, and leave the group.

        >>> consumer.close()
        """
        if self._thread is not None:
            self._thread.finish(partial(self._consumer.close, timeout_s=timeout_s))

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def subscribe(self, topics: str | Iterable[str]) -> None:
        """Join the group with these topics, which replace any earlier subscription.

        >>> consumer.subscribe(["orders"])
        """
        self._run(partial(self._consumer.subscribe, topics))

    def process(
        self,
        handler: Callable[[ShareRecord[KeyOrBytes, ValueOrBytes]], object],
        *,
        concurrency: int = 1,
        retry: Retry | None = None,
        pause_on_outage: bool = True,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
    ) -> None:
        """Call `handler` for each record until `stop` is called. A record is accepted if it returns, and released if it raises.

        With a concurrency of 1 the handler runs in the calling thread, and Ctrl-C interrupts it and releases its record. Otherwise
        handlers run in a thread pool, and Ctrl-C waits for those that are running.
        With `retry`, a record is rejected after its last attempt. During an outage of their service, the handlers pause.

        >>> consumer.process(lambda record: consumer.stop())
        """
        processing = Processing(
            handler,
            self._consumer._pool.rng,
            concurrency=concurrency,
            retry=retry,
            pause_on_outage=pause_on_outage,
            outage_limit_s=outage_limit_s,
        )
        if inspect.iscoroutinefunction(handler):
            raise Misuse("the blocking ShareConsumer needs a plain function; use odradek.client.ShareConsumer for a coroutine")
        thread = self._open_thread()

        # `processing` has each call from its start, so that none is overlooked if Ctrl-C interrupts this thread while it receives them.
        def take() -> list[Call]:
            try:
                return self._run(partial(self._consumer._next_calls, processing))
            except ConsumerClosed:
                return []

        def handle(call: Call) -> None:
            mark_seen([call.record])
            try:
                returned = wait_for_returned(handler(call.record))
            except Exception as error:  # from the application's code
                failure = processing.failure_of(call, error)
                with thread.lock:
                    outcome = self._consumer._fail(processing, call, failure)
                processing.report(call, error, outcome)
                return
            check_finished(returned)
            with thread.lock:
                self._consumer._succeed(processing, call)

        try:
            if concurrency > 1:
                self._process_in_threads(take, handle, concurrency)
            while self._is_processing:
                for call in take():
                    handle(call)
        finally:
            self._is_stopping = False
            thread.post(partial(self._consumer._end_processing, processing))

    @property
    def _is_processing(self) -> bool:
        return not self._is_stopping and self._consumer._closing is None

    def _process_in_threads(self, take: Callable[[], list[Call]], handle: Callable[[Call], None], concurrency: int) -> None:
        running: set[Future[None]] = set()
        with ThreadPoolExecutor(concurrency, thread_name_prefix="odradek handler") as pool:
            try:
                while self._is_processing:
                    done, running = wait(running, None if len(running) >= concurrency else 0, FIRST_COMPLETED)
                    for future in done:
                        future.result()
                    if len(running) >= concurrency:
                        continue
                    for call in take():
                        future = pool.submit(handle, call)
                        future.add_done_callback(lambda finished: self.stop() if finished.exception() else None)
                        running.add(future)
            finally:
                self.stop()
        for future in running:
            future.result()

    def stop(self) -> None:
        """Make `process` return once the running handlers have finished. Any thread or a signal handler may call this.

        >>> consumer.stop()
        """
        self._is_stopping = True
        if self._thread is not None:
            # `process` may have returned and reset the flag by the time this runs.
            self._thread.post(lambda: self._consumer.stop() if self._is_stopping else None)

    def poll(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ShareRecord[KeyOrBytes, ValueOrBytes]]:
        """Return the next records as soon as there are any: at most `count_max` or `max.poll.records`. Empty after `timeout_s`.

        >>> [record.value for record in consumer.poll(2)]
        [b'tea', b'coffee']
        """
        return self._run(partial(self._consumer.poll, count_max, timeout_s=timeout_s))

    def acknowledge(self, record: ShareRecord, acknowledge_type: AcknowledgeType = AcknowledgeType.ACCEPT) -> None:
        """Accept, release or reject a record, once. The acknowledgement is sent in the background.

        >>> consumer.acknowledge(consumer.poll(1)[0], AcknowledgeType.RELEASE)
        """
        with self._open_thread().lock:
            self._consumer.acknowledge(record, acknowledge_type)

    def commit(self, *, timeout_s: float | None = None) -> None:
        """Wait until the brokers have persisted all acknowledgements made so far. Raises AcknowledgementFailed if one has failed.

        >>> consumer.commit()
        """
        self._run(partial(self._consumer.commit, timeout_s=timeout_s))

    def _open_thread(self) -> LoopThread:
        if self._thread is None:
            raise Misuse("the consumer is not open: use `with ShareConsumer(...) as consumer`")
        self._thread.check_not_forked()
        if not self._thread.is_usable:
            raise ConsumerClosed
        return self._thread

    def _run(self, work: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        thread = self._open_thread()
        try:
            return thread.run(work())
        except Misuse:
            if self._consumer._closing is None:
                raise
            raise ConsumerClosed from None
