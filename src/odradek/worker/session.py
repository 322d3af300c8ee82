"""One run of a worker: it opens the HTTP server, the application's resources and a consumer, and calls `process`."""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
import re
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from dataclasses import fields
from typing import Any, Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.install_hint import import_hint
from odradek.base.structured_log import show_fields_of
from odradek.client.admin.admin import Admin
from odradek.client.blocking.consumer import Consumer as BlockingConsumer
from odradek.client.connection.connector import TokenSource
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import BrokerError
from odradek.client.grants import DenialWithAdvice, grant_advice, is_denial
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.client.processing.dead_letter_topic import processing_grants
from odradek.client.processing.hung_handlers import OVERDUE_S
from odradek.client.processing.run import STOP_SHARE_FOR_HANDLERS
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.client.serialization import Deserializer, PairSerializer, RecordDeserializer
from odradek.worker.handler_calls import HandlerCalls
from odradek.worker.outputs import OutputWriter
from odradek.worker.settings import WorkerSettings

log = logging.getLogger("odradek.worker")
show_fields_of("odradek.worker")

# The time for leaving the group, after `process` has committed.
CLOSE_TIMEOUT_S: Final = 4.0
# A call that runs this much longer than its timeout needs a restart.
HUNG_AFTER_TIMEOUT_S: Final = 60.0


class Job(NamedTuple):
    """The arguments of a `Worker` that are not settings."""

    handler: Callable[[Any], object]
    topics: list[str] | re.Pattern[str]
    options: ProcessOptions
    key_deserializer: Deserializer[Any] | RecordDeserializer[Any] | None
    value_deserializer: Deserializer[Any] | RecordDeserializer[Any] | None
    lifespan: Callable[[], AbstractAsyncContextManager[object]] | None
    token: TokenSource | None
    serialize: PairSerializer
    producer_settings: Mapping[str, object]


@final
class Session:
    """Any thread may call the methods other than `run`."""

    def __init__(self, job: Job, settings: WorkerSettings, *, until_caught_up: bool, has_server: bool) -> None:
        self.job = job
        self.settings = settings
        self.is_stopping = False
        self.has_ended = False
        self.has_stop_timed_out = False
        self._stopped_s: float | None = None
        self._first_request: asyncio.Task[Any] | None = None
        self._has_server = has_server and settings.listener is not None
        self._arguments: dict[str, Any] = {field.name: getattr(job.options, field.name) for field in fields(job.options)}
        self._arguments |= {"dead_letter": settings.dead_letter_topic(job.options.dead_letter), "until_caught_up": until_caught_up}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._consumer: Consumer[Any, Any] | BlockingConsumer[Any, Any] | None = None

    async def run(self) -> None:
        self._loop = asyncio.get_running_loop()
        try:
            async with AsyncExitStack() as stack:
                producer_settings = self.settings.producer(self.job.producer_settings)
                producer = Producer(settings=producer_settings, token=self.job.token, on_failure=log_failure)
                admin = await stack.enter_async_context(Admin(settings=self.settings.admin, token=self.job.token))
                if self._has_server:
                    with import_hint("the HTTP server of a worker", "worker"):
                        from odradek.worker.server import serving_worker
                    await stack.enter_async_context(serving_worker(self, self.settings, admin))
                await self._check_topics(admin)
                if self.is_stopping:
                    return
                if self.job.lifespan is not None:
                    await stack.enter_async_context(self.job.lifespan())
                writer = OutputWriter(producer, producer_settings)
                calls = HandlerCalls(self.job.handler, self.job.serialize, writer, self.job.options.timeout_s)
                stack.push_async_callback(calls.close)
                await self._consume(calls)
        except BrokerError as error:
            if not is_denial(error) or isinstance(error, DenialWithAdvice):
                raise
            raise BrokerError(error.code, f"{error.message.rstrip('.')}; {self._grant_advice()}") from error
        finally:
            self.has_ended = True

    def _grant_advice(self) -> str:
        """The command omits the topics that a pattern selects, and those that the handler sends to."""
        sources = [] if isinstance(self.job.topics, re.Pattern) else self.job.topics
        return grant_advice(self.settings.consumer, processing_grants(sources, self.settings.group_id, self._arguments["dead_letter"]))

    async def _check_topics(self, admin: Admin) -> None:
        """This is also the wait for the cluster, which a stop ends immediately."""
        names = [] if isinstance(self.job.topics, re.Pattern) else self.job.topics
        if self.is_stopping:
            return
        request = self._first_request = asyncio.create_task(admin.describe_topics(names), name="describe the worker's topics")
        try:
            await asyncio.wait([request])
        finally:
            request.cancel()
        if request.cancelled():
            return
        for name, topic in request.result().topics.items():
            if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                continue
            if self._arguments["until_caught_up"]:
                raise BrokerError(topic.error_code, f"the topic {name} does not exist")
            log.warning("a topic of the worker does not exist, and is read once it is created", extra={"topic": name})

    async def _consume(self, calls: HandlerCalls) -> None:
        job = self.job
        is_coroutine = inspect.iscoroutinefunction(job.handler) or inspect.iscoroutinefunction(type(job.handler).__call__)
        consumer_class = Consumer if is_coroutine else BlockingConsumer
        consumer = self._consumer = consumer_class(
            settings=self.settings.consumer,
            key_deserializer=job.key_deserializer,
            value_deserializer=job.value_deserializer,
            token=job.token,
        )
        if self.is_stopping:
            return
        topics = job.topics.pattern if isinstance(job.topics, re.Pattern) else ",".join(job.topics)
        log.info("starting the worker", extra={"group": self.settings.group_id, "topics": topics, "dlq": self._arguments["dead_letter"]})
        if isinstance(consumer, Consumer):
            await self._process(consumer, calls)
        else:
            await self._process_in_threads(consumer, calls)

    def _check_stop_duration(self) -> None:
        """`process` also returns normally when it has abandoned handlers or its last commit, which it does only after this time."""
        timeout_s = self.job.options.stop_timeout_s
        if self._stopped_s is not None and timeout_s is not None:
            self.has_stop_timed_out = time.monotonic() - self._stopped_s >= STOP_SHARE_FOR_HANDLERS * timeout_s

    async def _process(self, consumer: Consumer[Any, Any], calls: HandlerCalls) -> None:
        await consumer.start()
        try:
            await consumer.subscribe(self.job.topics)
            await consumer.process(calls.call_in_loop, **self._arguments)
            self._check_stop_duration()
        finally:
            await consumer.close(timeout_s=CLOSE_TIMEOUT_S)

    async def _process_in_threads(self, consumer: BlockingConsumer[Any, Any], calls: HandlerCalls) -> None:
        outcome: Future[BaseException | None] = Future()

        def process() -> None:
            try:
                consumer.start()
                try:
                    consumer.subscribe(self.job.topics)
                    consumer.process(calls.call_in_thread, **self._arguments)
                    self._check_stop_duration()
                finally:
                    consumer.close(timeout_s=CLOSE_TIMEOUT_S)
            except BaseException as error:  # also a handler's SystemExit
                outcome.set_result(error)
            else:
                outcome.set_result(None)

        threading.Thread(target=process, name="worker-process", daemon=True).start()
        ended = asyncio.wrap_future(outcome)
        try:
            error = await asyncio.shield(ended)
        except asyncio.CancelledError:
            # Threads cannot be cancelled, and they may still use the resources of `lifespan`.
            consumer.stop()
            await asyncio.wait([ended])
            raise
        if error is not None:
            raise error

    def stop(self) -> None:
        self.is_stopping = True
        if self._loop is not None:
            # The run may have ended, and its loop may be closed.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._stop_consumer)

    def _stop_consumer(self) -> None:
        if self._stopped_s is None:
            self._stopped_s = time.monotonic()
        if self._first_request is not None:
            self._first_request.cancel()
        if self._consumer is not None and not self.has_ended:
            self._consumer.stop()

    def statistics(self) -> ProcessingStatistics | None:
        return None if self._consumer is None else self._consumer.processing_statistics()

    def problems(self) -> list[str]:
        """The reasons why the worker is not ready."""
        statistics = self.statistics()
        if self.is_stopping:
            return ["the worker is stopping"]
        if statistics is None or not statistics.has_joined:
            return ["the worker has not joined its group"]
        if statistics.is_paused_for_outage:
            return ["the worker is paused for some or all records, because their calls keep failing"]
        if self._overdue_s() >= OVERDUE_S:
            return [f"a call of the handler has run for {statistics.oldest_running_s:.0f} s, and cannot be cancelled"]
        return []

    def is_live(self) -> bool:
        """Only a restart frees a hung thread. Its record must be set aside first, or it could hang the next process too."""
        options = self.job.options
        set_aside_after_s = options.outage_limit_s if options.pause_on_outage else None
        return self._overdue_s() < (set_aside_after_s or 0.0) + HUNG_AFTER_TIMEOUT_S

    def _overdue_s(self) -> float:
        """How long ago the oldest running call exceeded its timeout."""
        statistics, timeout_s = self.statistics(), self.job.options.timeout_s
        if statistics is None or timeout_s is None:
            return -math.inf
        return statistics.oldest_running_s - timeout_s
