"""A handler, its topics and its settings, ready to run in production."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Final, TypeAlias, Unpack, final, overload

from odradek.base.errors import Misuse
from odradek.client.connection.connector import TokenSource
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.errors import OperationTimedOut
from odradek.client.formats.resolution import AnyDeserializer, ByClass, KeyType, ValueType, can_write, deserializer_for, serializer_for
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
from odradek.client.record_types import Key, Value
from odradek.client.serialization import Deserializer, RecordDeserializer, RecordSerializer, Serializer, pair_serializer
from odradek.services.programs import check_intercepted, reject_event_loop
from odradek.worker.launcher import launch
from odradek.worker.options import WorkerOptions
from odradek.worker.session import Job, Session
from odradek.worker.settings import BOOTSTRAP_SERVERS, GROUP_ID, WorkerSettings

Topics: TypeAlias = str | Iterable[str] | re.Pattern[str]

TIMEOUT_S: Final = 60.0
# With the time to leave the group, this is below the 30 seconds after which Kubernetes kills a pod.
STOP_TIMEOUT_S: Final = 20.0


@final
class Worker:
    """Calls a handler for each record of some topics, with retries, a dead letter queue (DLQ), signal handling, probes and metrics.

    A coroutine function runs in the event loop, and a plain function in threads. A new group starts at the earliest offset, and only
    committed records are read. The worker pauses during an outage of the handler's service, and never drops a record.

    `settings` has the consumer's settings and those of the HTTP server, by name. It can be changed until the worker runs.

    >>> worker = Worker(print, "orders", group_id="billing", concurrency=16)
    >>> worker.run()
    """

    # Each overload fixes the handler's record by `key` and `value` alone, so that a missing argument is an error too.
    @overload
    def __init__(
        self,
        handler: Callable[[ConsumerRecord[Key, Value]], object],
        topics: Topics,
        *,
        key: KeyType[Key],
        value: ValueType[Value],
        batch_size: None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[list[ConsumerRecord[Key, Value]]], object],
        topics: Topics,
        *,
        key: KeyType[Key],
        value: ValueType[Value],
        batch_size: int,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[ConsumerRecord[bytes | None, Value]], object],
        topics: Topics,
        *,
        value: ValueType[Value],
        batch_size: None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[list[ConsumerRecord[bytes | None, Value]]], object],
        topics: Topics,
        *,
        value: ValueType[Value],
        batch_size: int,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[ConsumerRecord[Key, bytes | None]], object],
        topics: Topics,
        *,
        key: KeyType[Key],
        batch_size: None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[list[ConsumerRecord[Key, bytes | None]]], object],
        topics: Topics,
        *,
        key: KeyType[Key],
        batch_size: int,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    # The result of a deserializer is not checked.
    @overload
    def __init__(
        self,
        handler: Callable[[Any], object],
        topics: Topics,
        *,
        key: KeyType[Any],
        value_deserializer: AnyDeserializer,
        batch_size: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[Any], object],
        topics: Topics,
        *,
        key_deserializer: AnyDeserializer,
        value: ValueType[Any],
        batch_size: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    @overload
    def __init__(
        self,
        handler: Callable[[Any], object],
        topics: Topics,
        *,
        key_deserializer: AnyDeserializer | None = None,
        value_deserializer: AnyDeserializer | None = None,
        batch_size: int | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None: ...

    def __init__(
        self,
        handler: Callable[[Any], object],
        topics: Topics,
        *,
        group_id: str,
        bootstrap: str | Sequence[str] | None = None,
        settings: Mapping[str, object] | None = None,
        key: KeyType[Any] | None = None,
        value: ValueType[Any] | None = None,
        output_key: KeyType[Any] | None = None,
        output_value: ValueType[Any] | None = None,
        key_deserializer: Deserializer[Any] | RecordDeserializer[Any] | None = None,
        value_deserializer: Deserializer[Any] | RecordDeserializer[Any] | None = None,
        key_serializer: Serializer | RecordSerializer | None = None,
        value_serializer: Serializer | RecordSerializer | None = None,
        producer_settings: Mapping[str, object] | None = None,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = TIMEOUT_S,
        dead_letter: str | None = "{group}.dlq",
        rate: float | None = None,
        batch_size: int | None = None,
        batch_wait_s: float = BATCH_WAIT_S,
        pause_on_outage: bool = True,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        stop_timeout_s: float = STOP_TIMEOUT_S,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        lifespan: Callable[[], AbstractAsyncContextManager[object]] | None = None,
        token: TokenSource | None = None,
    ) -> None:
        """The arguments are those of `Consumer` and `Consumer.process`. `bootstrap` defaults to 127.0.0.1:9092.

        In `dead_letter`, `{group}` is replaced by the group id. With None, a record that fails for good stops the worker.
        `lifespan` returns an async context manager that is entered before the first record and left after the last, as for a pool.

        `key` and `value` are the types or serdes of the input. `send` writes keys like `key`, and each value by its own class, unless
        `output_key`, `output_value` or a serializer is given. `producer_settings` also apply to `send`.

        Raises:
            Misuse: an argument is invalid.
        """
        check_handler(handler)
        if stop_timeout_s is None:
            raise Misuse("stop_timeout_s must be a positive number of seconds, because a worker always has a deadline for stopping")
        if lifespan is not None and not callable(lifespan):
            raise Misuse("lifespan must be a function that returns an async context manager")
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
        )
        key_deserializer = deserializer_for("key", key, key_deserializer)
        value_deserializer = deserializer_for("value", value, value_deserializer)
        if output_key is None and key_serializer is None and can_write(key):
            key_serializer = serializer_for("key", key)
        key_serializer = serializer_for("key", output_key, key_serializer, prefix="output_")
        value_serializer = serializer_for("value", output_value, value_serializer, prefix="output_")
        serialize = pair_serializer(
            ByClass() if key_serializer is None else key_serializer, ByClass() if value_serializer is None else value_serializer
        )
        self._job = Job(
            handler,
            _checked_topics(topics),
            options,
            key_deserializer,
            value_deserializer,
            lifespan,
            token,
            serialize,
            dict(producer_settings or {}),
        )
        self.settings: dict[str, Any] = dict(settings or {})
        for name, given in ((GROUP_ID, group_id), (BOOTSTRAP_SERVERS, bootstrap)):
            if given is not None and self.settings.setdefault(name, given) != given:
                raise Misuse(f"the setting {name} conflicts with an argument; pass only one of them")
        self._session: Session | None = None
        self._is_stop_pending = False

    def run(self, *, until_caught_up: bool = False) -> None:
        """Process records as the main activity of a program, until SIGINT or SIGTERM. `odradek worker run` calls this.

        It returns after a clean stop. Otherwise it logs the reason, and exits with 1 for an error, 2 for an invalid setting, 124 if
        handlers did not finish within `stop_timeout_s`, or 130 after a second signal.
        """
        check_intercepted(self)
        launch(lambda: self._new_session(self.settings, until_caught_up=until_caught_up))

    async def serve(self, *, until_caught_up: bool = False) -> None:
        """Process records in a running event loop, until `stop`. This handles no signals and sets up no logging.

        Raises:
            SettingError: a setting is invalid.
            What `Consumer.process` raises.
        """
        check_intercepted(self)
        await self._new_session(self.settings, until_caught_up=until_caught_up).run()

    def run_until_caught_up(self, bootstrap: str, *, timeout_s: float = 60.0) -> None:
        """For tests: process and commit the records that are in the topics of the cluster at `bootstrap` now, without an HTTP server.

        Raises:
            OperationTimedOut: records were left after `timeout_s`.
            What `serve` raises.
        """
        check_intercepted(self)
        reject_event_loop("run_until_caught_up()", "await worker.serve(until_caught_up=True)")
        session = self._new_session({**self.settings, BOOTSTRAP_SERVERS: bootstrap}, until_caught_up=True, has_server=False)
        asyncio.run(_run_within(session, timeout_s))

    def stop(self) -> None:
        """Finish the running handlers, commit, and end the run. Any thread may call this. Without a run, the next one ends immediately."""
        if self._session is None or self._session.has_ended:
            self._is_stop_pending = True
        else:
            self._session.stop()

    def _new_session(self, settings: Mapping[str, object], *, until_caught_up: bool, has_server: bool = True) -> Session:
        if self._session is not None and not self._session.has_ended:
            raise Misuse("this worker is already running; create another Worker to share the partitions")
        self._session = Session(self._job, WorkerSettings(settings), until_caught_up=until_caught_up, has_server=has_server)
        if self._is_stop_pending:
            self._is_stop_pending = False
            self._session.stop()
        return self._session


def _checked_topics(topics: Topics) -> list[str] | re.Pattern[str]:
    if isinstance(topics, re.Pattern):
        return topics
    names = list(topics) if isinstance(topics, Iterable) and not isinstance(topics, str) else [topics]
    if not names or not all(isinstance(name, str) and name for name in names):
        raise Misuse(f"topics must be a name, a list of names or a compiled pattern, not {topics!r}")
    return names


async def _run_within(session: Session, timeout_s: float) -> None:
    problems: list[str] = []

    def expire() -> None:
        statistics = session.statistics()
        problems.extend(session.problems() or [f"its lag is {sum(statistics.lag.values()) if statistics else 'unknown'}"])
        session.stop()

    timer = asyncio.get_running_loop().call_later(timeout_s, expire)
    try:
        await session.run()
    finally:
        timer.cancel()
    if problems:
        raise OperationTimedOut(f"the worker did not catch up within {timeout_s:g} s: {problems[0]}")
