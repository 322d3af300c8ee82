"""Consumes topics as a work queue, as a member of a share group (KIP-932). It needs Kafka 4.2 or later.

    async with ShareConsumer("127.0.0.1:9092", group_id="mailers") as consumer:
        await consumer.subscribe("emails")
        await consumer.process(send_email, concurrency=10)

A record is accepted only when its handler has returned or the application has acknowledged it. Polling and closing never accept a record.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Final, Generic, Self, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, SettingError
from odradek.base.identifiers import TopicPartition
from odradek.client.arguments import check_topic_names
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.missing_topics import MissingTopics
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.errors import ConsumerClosed
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.client.formats.resolution import KeyType, ValueType, deserializer_for
from odradek.client.keywords import (
    SaslMechanism,
    SecurityProtocol,
    client_settings,
)
from odradek.client.processing.core.options import OUTAGE_LIMIT_S, check_finished
from odradek.client.processing.core.retry import Retry
from odradek.client.processing.returned_work import await_returned
from odradek.client.record_types import KeyOrBytes, ValueOrBytes
from odradek.client.runtime.abandonment import ClosedWhenAbandoned
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.signals import first_of
from odradek.client.serialization import Deserializer, RecordDeserializer, UnreadableRecord
from odradek.client.share.core.calls import Call, Failure
from odradek.client.share.core.locks import NEVER, AcknowledgeType, Locks, SharePartition
from odradek.client.share.handlers import Processing
from odradek.client.share.inbox import Inbox
from odradek.client.share.member import ShareMember
from odradek.client.share.record import AcknowledgementFailed, ShareRecord, mark_seen
from odradek.client.share.session import IDLE_S_MAX, ShareSession
from odradek.config.client import common_settings as common
from odradek.config.client import consumer_settings as setting
from odradek.config.client.load import Given
from odradek.config.client.share_consumer_settings import MAX_POLL_INTERVAL_MS, SHARE_CONSUMER_SETTINGS

log = logging.getLogger("odradek.client")

CLOSE_TIMEOUT_S: Final = 30.0


@final
class ShareConsumer(ClosedWhenAbandoned, Generic[KeyOrBytes, ValueOrBytes]):
    """A member of a share group. `group_id` is required, and `settings` takes any setting by its Kafka name.

    >>> async with ShareConsumer("127.0.0.1:9092", group_id="packers") as consumer:
    ...     await consumer.subscribe("orders")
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
        """`key` and `value` take a type or a serde, as in `value=Order`. Without them or a deserializer, keys and values are bytes.

        Raises:
            SettingError: a setting is missing, unknown or invalid, or does not apply to share groups.
            Misuse: `key` or `value` is invalid.
        """
        key_deserializer = deserializer_for("key", key, key_deserializer)
        value_deserializer = deserializer_for("value", value, value_deserializer)
        values = self._settings = client_settings(
            SHARE_CONSUMER_SETTINGS,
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
        )
        group_id = values[setting.GROUP_ID]
        if not group_id:
            raise SettingError("group.id is missing: a share consumer always belongs to a share group")
        identity = ClientIdentity(values[common.CLIENT_ID] or "odradek-share-consumer", VERSION)
        addresses = parse_addresses(",".join(values[common.BOOTSTRAP_SERVERS]))
        connector, connect_timeout_s = connector or connector_for(values, token), values[common.SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000
        # A waiting fetch blocks its connection, so heartbeats and metadata use other connections than the sessions.
        self._pool, self._session_pool = (
            NodePool(addresses, identity, connector=connector, rng=rng, connect_timeout_s=connect_timeout_s) for _ in range(2)
        )
        self._session_pool.fall_back_on(self._pool)
        requester = Requester(self._pool, request_timeout_s=values[common.REQUEST_TIMEOUT_MS] / 1_000)
        self._timeout_s = values[setting.DEFAULT_API_TIMEOUT_MS] / 1_000
        inbox = self._inbox = Inbox(key_deserializer, value_deserializer)
        self._leaders = TopicLeaders(
            requester,
            age_ms_max=values[common.METADATA_MAX_AGE_MS],
            may_create=values[setting.ALLOW_AUTO_CREATE_TOPICS],
            on_change=self._background._route,
        )
        coordinator = GroupCoordinator(requester, group_id, values[common.REQUEST_TIMEOUT_MS] / 1_000)
        self._member = ShareMember(coordinator, values[setting.CLIENT_RACK], self._inbox, self._background._on_heartbeat)
        self._tasks = ClientTasks(lambda _: inbox.changed.set())
        self._sessions: dict[int, ShareSession] = {}
        self._session_by_locks: dict[Locks, ShareSession] = {}
        self._missing_topics = MissingTopics()
        self._session_tasks: list[asyncio.Task[None]] = []
        self._is_started = self._is_stopping = self._is_rescheduled = False
        self._clock: Callable[[], float] = time.monotonic
        self._closing: asyncio.Task[None] | None = None

    # Starting and closing

    async def start(self) -> Self:
        """Start the consumer, as `async with` does.

        >>> consumer = await ShareConsumer("127.0.0.1:9092", group_id="packers").start()
        >>> await consumer.close()
        """
        if self._is_started:
            raise Misuse("the consumer was already started; create a new one")
        await self._pool.__aenter__()
        await self._session_pool.__aenter__()
        self._tasks.begin(self._leaders.run(), "topics")
        self._clock = asyncio.get_running_loop().time
        self._is_started = True
        self._expect_close()
        return self

    async def close(self, *, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        """Send the pending acknowledgements, release all other records, and leave the group. `timeout_s` limits the wait for brokers.

        A failed acknowledgement is only logged. Call `commit` first to get an exception.

        >>> await consumer.close()
        """
        self._note_close()
        if self._is_started:
            self._closing = self._closing or asyncio.create_task(self._shut_down(timeout_s), name="close share consumer")
            self._inbox.changed.set()
            await asyncio.shield(self._closing)

    async def _shut_down(self, timeout_s: float) -> None:
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    for session in self._sessions.values():
                        session.close()
                    if self._session_tasks:
                        await asyncio.wait(self._session_tasks)
                    await self._tasks.end()
                    await self._member.driver.leave()
        finally:
            await self._tasks.end()
            for locks in self._session_by_locks:
                locks.lose_all(ErrorCode.REQUEST_TIMED_OUT)
            self._inbox.changed.set()
            await self._session_pool.__aexit__(None, None, None)
            await self._pool.__aexit__(None, None, None)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.close()

    async def subscribe(self, topics: str | Iterable[str]) -> None:
        """Join the group with these topics, which replace any earlier subscription. Share groups do not support patterns.

        >>> await consumer.subscribe(["orders"])
        """
        self._check_open()
        names = frozenset([topics] if isinstance(topics, str) else topics if isinstance(topics, Iterable) else ())
        if not names or not all(isinstance(name, str) and name for name in names):
            raise Misuse("`subscribe` needs a topic name or a list of topic names")
        check_topic_names(names, "share groups do not support patterns")
        if not self._member.topics:
            self._tasks.begin(self._member.driver.run(), "heartbeats")
        self._member.subscribe(names)
        self._leaders.use_only(names)
        self._route()

    # Handlers

    async def process(
        self,
        handler: Callable[[ShareRecord[KeyOrBytes, ValueOrBytes]], object],
        *,
        concurrency: int = 1,
        retry: Retry | None = None,
        pause_on_outage: bool = True,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
    ) -> None:
        """Call `handler` for each record, in up to `concurrency` tasks, until `stop` is called.

        A record is accepted when its handler returns, and released when the handler raises an exception, which is logged. A handler
        may also call `acknowledge` itself. Locks are renewed for as long as a handler runs. Cancelling this call cancels the handlers
        and releases their records.

        With `retry`, a failed record keeps its lock and its slot while it waits for the next attempt, and is rejected after the last one.
        With `pause_on_outage`, failures use no deliveries or attempts while no call succeeds, for up to `outage_limit_s`.

        >>> async def pack(record):
        ...     consumer.stop()
        >>> await consumer.process(pack)
        """
        processing = Processing(
            handler, self._pool.rng, concurrency=concurrency, retry=retry, pause_on_outage=pause_on_outage, outage_limit_s=outage_limit_s
        )
        running: dict[asyncio.Task[None], Call] = {}
        errors: list[BaseException] = []

        def on_done(task: asyncio.Task[None]) -> None:
            # This also covers a task that was cancelled before it started.
            call = running.pop(task)
            if call in processing.calls.running:
                self._abandon(processing, call)
            if not task.cancelled() and (error := task.exception()) is not None:
                errors.append(error)
                self.stop()

        try:
            try:
                while not self._is_stopping and self._closing is None:
                    if len(running) >= concurrency:
                        await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                        continue
                    for call in await self._next_calls(processing):
                        task = asyncio.create_task(self._handle(handler, processing, call), name="share record handler")
                        running[task] = call
                        task.add_done_callback(on_done)
            except Exception as error:  # raised below, after the running handlers have finished
                errors.append(error)
            if running:
                await asyncio.wait(running)
        finally:
            for task in running:
                task.cancel()
            if running:
                await asyncio.wait(running)
            self._end_processing(processing)
        if errors:
            raise errors[0]

    async def _handle(self, handler: Callable[[ShareRecord[KeyOrBytes, ValueOrBytes]], object], processing: Processing, call: Call) -> None:
        """A call that this gives no outcome is abandoned when the task ends."""
        mark_seen([call.record])
        try:
            returned = handler(call.record)
            if returned is not None:
                returned = await await_returned(returned)
        except Exception as error:  # from the application's code
            processing.report(call, error, self._fail(processing, call, processing.failure_of(call, error)))
            return
        check_finished(returned)
        task = asyncio.current_task()
        # A handler that suppresses its cancellation has not necessarily finished its work.
        if task is not None and not task.cancelling():
            self._succeed(processing, call)

    def _succeed(self, processing: Processing, call: Call) -> None:
        if processing.calls.held:
            self._reschedule()
        processing.calls.succeed(call)
        self._finish(call.record, AcknowledgeType.ACCEPT)

    def _fail(self, processing: Processing, call: Call, failure: Failure) -> AcknowledgeType | float:
        outcome = processing.calls.fail(call, failure, self._clock())
        if isinstance(outcome, AcknowledgeType):
            self._finish(call.record, outcome)
        self._reschedule()
        return outcome

    def _abandon(self, processing: Processing, call: Call) -> None:
        """Release the record of a call that has ended without an outcome."""
        processing.calls.abandon(call)
        self._finish(call.record, AcknowledgeType.RELEASE)
        self._reschedule()

    def _reschedule(self) -> None:
        """End the wait in `_next_calls`, because held records may be due at another time."""
        self._is_rescheduled = True
        self._inbox.changed.set()

    def stop(self) -> None:
        """Make `process` return once the running handlers have finished. A handler or a signal handler of the loop may call this.

        >>> consumer.stop()
        """
        self._is_stopping = True
        self._inbox.changed.set()

    async def _next_calls(self, processing: Processing) -> list[Call]:
        """Wait for held records that are due, or for new ones. The result is empty if `process` must check its state.

        The free handlers are counted when a fetch is sent. With an earlier count, one short response, such as a redelivery, would split
        all later fetches into two smaller ones.
        """
        calls, now_s = processing.calls, self._clock()
        self._is_rescheduled = False
        processing.outage_log.check(now_s)
        if not self._is_stopping and (due := calls.start_due(now_s)):
            return due
        count_max = self._settings[setting.MAX_POLL_RECORDS]
        timeout_s = calls.deadline_s(now_s) - now_s
        try:
            return calls.add(await self._poll(lambda: min(calls.wanted_count(), count_max), timeout_s, is_for_handlers=True))
        except UnreadableRecord as error:
            log.warning("record cannot be deserialized; it is released", extra={"reason": str(error)})
        except ConsumerClosed:
            pass
        return []

    def _finish(self, record: ShareRecord, acknowledge_type: AcknowledgeType) -> None:
        """Acknowledge a handled record, unless its handler has done so or the consumer is closing."""
        if record._lock is not None and not record._lock.is_acknowledged and self._closing is None:
            self.acknowledge(record, acknowledge_type)

    def _end_processing(self, processing: Processing) -> None:
        for record in (*processing.calls.held.values(), *(call.record for call in processing.calls.running)):
            self._finish(record, AcknowledgeType.RELEASE)
        self._is_stopping = False
        self._inbox.unmet_count = 0
        self._inbox.renew_until_s = asyncio.get_running_loop().time() + self._settings[MAX_POLL_INTERVAL_MS] / 1_000

    # Polling and acknowledging

    async def poll(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ShareRecord[KeyOrBytes, ValueOrBytes]]:
        """Return the next records as soon as there are any: at most `count_max` or `max.poll.records`. Empty after `timeout_s`.

        Their locks are renewed until they are acknowledged, for at most `max.poll.interval.ms`.

        >>> [record.value for record in await consumer.poll(2)]
        [b'tea', b'coffee']

        Raises:
            UnreadableRecord: a deserializer failed, and the record was released. The next poll continues.
            ClientError: the group or a topic cannot be used, for example because of ACLs.
        """
        count = self._settings[setting.MAX_POLL_RECORDS] if count_max is None else count_max
        if isinstance(count, float):
            raise Misuse(f"count_max is a number of records, not {count}; pass a timeout as timeout_s=")
        if count < 1:
            raise Misuse(f"count_max must be at least 1, not {count}")
        records = await self._poll(lambda: count, timeout_s, is_for_handlers=False)
        mark_seen(records)
        return records

    async def _poll(
        self, count: Callable[[], int], timeout_s: float | None, *, is_for_handlers: bool
    ) -> list[ShareRecord[KeyOrBytes, ValueOrBytes]]:
        self._check_open()
        if not self._member.topics:
            raise Misuse("this consumer has no topics: call `subscribe` first")
        clock, inbox = asyncio.get_running_loop().time, self._inbox
        deadline_s = NEVER if timeout_s is None else clock() + timeout_s
        # Let renewals and heartbeats run even if records are always buffered.
        await asyncio.sleep(0)
        while not (is_for_handlers and (self._is_stopping or self._is_rescheduled)):
            self._check_open()
            if inbox.error is not None:
                error, inbox.error = inbox.error, None
                raise error
            now_s = clock()
            records = inbox.take(count(), now_s, NEVER if is_for_handlers else now_s + self._settings[MAX_POLL_INTERVAL_MS] / 1_000)
            if not records or inbox.wanted_count:
                # This poll or a concurrent one needs a fetch.
                self._wake_sessions()
            if records:
                return records
            if now_s >= deadline_s:
                is_short = not is_for_handlers and timeout_s is not None and timeout_s * 1_000 < self._settings[setting.FETCH_MAX_WAIT_MS]
                inbox.unmet_count = count() if is_short else 0
                break
            inbox.polls.append(count)
            try:
                while not ((inbox.records and count()) or inbox.error or self._closing or self._tasks.failure or clock() >= deadline_s):
                    if is_for_handlers and (self._is_stopping or self._is_rescheduled):
                        break
                    inbox.changed.clear()
                    await first_of([inbox.changed], min(deadline_s - clock(), IDLE_S_MAX))
            finally:
                inbox.polls.remove(count)
        return []

    def acknowledge(self, record: ShareRecord, acknowledge_type: AcknowledgeType = AcknowledgeType.ACCEPT) -> None:
        """Accept, release or reject a record, once. The acknowledgement is sent in the background.

        >>> tea, coffee = await consumer.poll(2)
        >>> consumer.acknowledge(tea)
        >>> consumer.acknowledge(coffee, AcknowledgeType.RELEASE)
        """
        self._check_open()
        lock = record._lock if isinstance(record, ShareRecord) else None
        if lock is None or lock.owner not in self._session_by_locks:
            raise Misuse("this record was not returned by this consumer")
        if lock.is_acknowledged:
            raise Misuse(f"offset {record.offset} of {lock.partition.name} was already acknowledged")
        if not isinstance(acknowledge_type, AcknowledgeType):
            raise Misuse(f"{acknowledge_type!r} is not an AcknowledgeType")
        self._session_by_locks[lock.owner].acknowledge(lock, acknowledge_type)

    async def commit(self, *, timeout_s: float | None = None) -> None:
        """Wait until the brokers have persisted all acknowledgements made so far.

        >>> for record in await consumer.poll():
        ...     consumer.acknowledge(record)
        >>> await consumer.commit()

        Raises:
            AcknowledgementFailed: an acknowledgement since the last commit failed, for example because its lock had expired.
            OperationTimedOut: a broker did not respond within `timeout_s` or `default.api.timeout.ms`.
        """
        self._check_open()
        clock, inbox = asyncio.get_running_loop().time, self._inbox
        timeout_s = self._timeout_s if timeout_s is None else timeout_s
        deadline_s = clock() + timeout_s
        marks = {locks: locks.mark() for locks in self._session_by_locks}
        inbox.commits_count += 1
        try:
            self._wake_sessions()
            while not all(locks.is_resolved(mark) for locks, mark in marks.items()):
                self._tasks.check()
                if clock() >= deadline_s:
                    raise OperationTimedOut(f"the acknowledgements were not confirmed within {timeout_s:.3g} s")
                inbox.changed.clear()
                await first_of([inbox.changed], deadline_s - clock())
        finally:
            inbox.commits_count -= 1
        errors, inbox.failed_acknowledgements = inbox.failed_acknowledgements, {}
        if errors:
            raise AcknowledgementFailed(errors)

    def _check_open(self) -> None:
        if not self._is_started:
            raise Misuse("the consumer is not open: use `async with ShareConsumer(...) as consumer`")
        if self._closing is not None:
            raise ConsumerClosed
        self._tasks.check()

    # Routing partitions to sessions

    def _wake_sessions(self) -> None:
        for session in self._sessions.values():
            session.wake.set()

    def _refresh_metadata(self) -> None:
        self._leaders.doubt(self._member.topics)

    def _on_heartbeat(self) -> None:
        self._route()
        if sum(len(session.partitions) for session in self._sessions.values()) < len(self._member.assignment):
            self._refresh_metadata()

    def _route(self) -> None:
        """Give each session the assigned partitions that its broker leads."""
        if self._closing is not None:
            return
        if not self._settings.is_given(setting.ALLOW_AUTO_CREATE_TOPICS):
            self._missing_topics.warn(self._member.topics, self._leaders)
        routed: dict[int, set[SharePartition]] = {node_id: set() for node_id in self._sessions}
        for name in sorted(self._member.topics):
            topic = self._leaders.topic(name)
            if self._leaders.error_of(name) == ErrorCode.INVALID_TOPIC_EXCEPTION:
                self._inbox.fail(BrokerError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"{name!r} is not a valid topic name"))
            for index, described in topic.partitions.items() if topic is not None else ():
                broker = self._pool.broker(described.leader_id)
                if topic is not None and broker is not None and (topic.topic_id, index) in self._member.assignment:
                    self._session_pool.learn([broker])
                    routed.setdefault(broker.node_id, set()).add(SharePartition(topic.topic_id, TopicPartition(name, index)))
        for node_id, partitions in routed.items():
            session = self._sessions.get(node_id) or self._open_session(node_id)
            session.partitions = frozenset(partitions)
            session.wake.set()

    def _open_session(self, node_id: int) -> ShareSession:
        session = ShareSession(
            node_id,
            self._member.member_id,
            self._session_pool,
            self._inbox,
            self._settings,
            self._sessions.values(),
            self._background._refresh_metadata,
        )
        self._sessions[node_id] = self._session_by_locks[session.locks] = session
        self._session_tasks.append(self._tasks.begin(session.run(), f"share session {node_id}"))
        return session
