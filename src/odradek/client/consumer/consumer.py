"""Reads records from any Kafka cluster, alone or as a member of a group.

    async with Consumer("127.0.0.1:9092", group_id="billing") as consumer:
        await consumer.subscribe("orders")
        async for record in consumer:
            print(record.value)

Auto-commits and rebalances happen only during a poll, which is any call that returns records. A partition is therefore not revoked while
the application processes its records. docs/consumer.md states the guarantees.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from types import TracebackType
from typing import Any, Final, Self, TypeVar, final

from odradek.base.errors import Misuse
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.fetch_session import FetchSettings
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.partition_assignor import PartitionAssignor
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.errors import ConsumerClosed
from odradek.client.consumer.expiring_calls import ExpiringCalls
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.consumer.group_topics import WatchedTopics
from odradek.client.consumer.position_finder import PositionFinder
from odradek.client.consumer.reading_positions import ReadingPositions
from odradek.client.consumer.rebalancing import ConsumerRebalancing
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.consumer.record_processing import RecordProcessing
from odradek.client.consumer.subscribing import PartitionSharing, assignors_of
from odradek.client.formats.resolution import KeyType, ValueType, deserializer_for
from odradek.client.keywords import (
    GroupProtocol,
    IsolationLevel,
    OffsetReset,
    SaslMechanism,
    SecurityProtocol,
    client_settings,
)
from odradek.client.metrics.core.client_metrics import metrics_of_consumer
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.metrics.optional_tracing import tracing_of
from odradek.client.metrics.telemetry import Telemetry
from odradek.client.record_types import KeyOrBytes, ValueOrBytes
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.exception_in_flight import ExceptionInFlight
from odradek.client.runtime.loop_time import TIMER_S, monotonic_ms
from odradek.client.runtime.signals import first_of
from odradek.client.serialization import Deserializer, RecordDeserializer
from odradek.config.client import consumer_settings as setting
from odradek.config.client.common_settings import (
    BOOTSTRAP_SERVERS,
    CLIENT_ID,
    ENABLE_METRICS_PUSH,
    METADATA_MAX_AGE_MS,
    REQUEST_TIMEOUT_MS,
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS,
)
from odradek.config.client.load import Given

Result = TypeVar("Result")

# The default time that `close` waits for brokers, as in Kafka's consumer.
CLOSE_TIMEOUT_S: Final = 30.0
# The share of that time for the running handlers of `process`. The rest is for the commit.
HANDLERS_SHARE_OF_CLOSE: Final = 0.8
# At least this often, a call for records does the work of a full poll and lets the background tasks run.
FULL_POLL_INTERVAL_S: Final = 0.1
# The turns of the event loop that those tasks get then. A heartbeat needs several to get from its timer to the socket.
BACKGROUND_TURNS: Final = 4
# A waiting poll checks for a due auto-commit no more often than this.
WAKE_INTERVAL_S_MIN: Final = 0.01


@final
class Consumer(RecordProcessing[KeyOrBytes, ValueOrBytes], ReadingPositions, PartitionSharing):
    """Reads records. Common settings are keywords, and `settings` takes any setting by its Kafka name.

    >>> async with Consumer("127.0.0.1:9092", group_id="billing") as consumer:
    ...     await consumer.subscribe("orders")
    ...     record = await consumer.get(timeout_s=10)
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
        """`key` and `value` take a type or a serde, as in `value=Order`. Without them or a deserializer, keys and values are bytes.

        `assignors` replaces `partition.assignment.strategy`.

        `auto.offset.reset=by_duration:...` counts back from `time_ns`.

        Raises:
            SettingError: a setting is unknown, has an invalid value, or conflicts with its keyword.
            Misuse: there is no such assignment strategy, `assignors` conflicts with the settings, or `key` or `value` is invalid.
        """
        key_deserializer = deserializer_for("key", key, key_deserializer)
        value_deserializer = deserializer_for("value", value, value_deserializer)
        self._settings = client_settings(
            setting.CONSUMER_SETTINGS,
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
        )
        self._assignors = assignors_of(
            self._settings, assignors, is_strategy_set=self._settings.is_given(setting.PARTITION_ASSIGNMENT_STRATEGY)
        )
        self._group_id = self._settings[setting.GROUP_ID]
        self._timeout_s = self._settings[setting.DEFAULT_API_TIMEOUT_MS] / 1_000
        self._max_poll_records = self._settings[setting.MAX_POLL_RECORDS]
        self._max_poll_interval_s = self._settings[setting.MAX_POLL_INTERVAL_MS] / 1_000
        self._is_committed_only = self._settings[setting.ISOLATION_LEVEL] == "read_committed"
        self._time_ns = time_ns
        self._clock: Callable[[], float] = time.monotonic
        self._positions = Positions()
        self._member: ClassicMember | ConsumerMember | None = None
        self._telemetry: Telemetry | None = None
        background = self._background
        self._tasks: ClientTasks = ClientTasks(lambda _: background._fetcher.arrived.set())
        self._calls = ExpiringCalls()
        self._exception_in_flight = ExceptionInFlight()
        self._is_started = self._is_torn_down = False
        self._closing: asyncio.Task[None] | None = None
        self._polled_s = self._yielded_s = 0.0
        self._is_poll_ended = False
        self._connector = connector or connector_for(self._settings, token)
        self._build_requesters(self._connector, rng)
        background._build_fetching()
        background._build_committing()
        self._delivery = RecordDelivery(
            self._positions, self._fetcher, key_deserializer, value_deserializer, read_ahead_max=self._max_poll_records
        )

    def _build_requesters(self, connector: Connector, rng: random.Random | None) -> None:
        identity = ClientIdentity(self._settings[CLIENT_ID] or "odradek-consumer", VERSION)
        addresses = parse_addresses(",".join(self._settings[BOOTSTRAP_SERVERS]))
        connect_timeout_s = self._settings[SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000
        # A broker answers a connection's requests in order, and holds fetches and joins. So those, and offset requests, each have
        # their own connections, which are opened when they are first needed.
        self._pools = [NodePool(addresses, identity, connector=connector, rng=rng, connect_timeout_s=connect_timeout_s) for _ in range(3)]
        for pool in self._pools[1:]:
            pool.fall_back_on(self._pools[0])
        self._requester, self._group_requester, self._offset_requester = (
            Requester(pool, request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000) for pool in self._pools
        )

    def _build_fetching(self) -> None:
        self._leaders = TopicLeaders(
            self._requester,
            age_ms_max=self._settings[METADATA_MAX_AGE_MS],
            may_create=self._settings[setting.ALLOW_AUTO_CREATE_TOPICS],
            on_change=self._on_metadata,
            on_rejection=lambda _: self._wake_for_error(),
        )
        self._topics = WatchedTopics(self._positions, self._leaders, self._group_requester, self._timeout_s)
        self._finder = PositionFinder(
            self._positions,
            self._requester,
            self._offset_requester,
            group_id=self._group_id,
            reset=self._settings[setting.AUTO_OFFSET_RESET],
            is_committed_only=self._is_committed_only,
            timeout_s=self._timeout_s,
            on_found=self._wake,
            coordinator_id=lambda: None if self._member is None else self._member.coordinator_id,
            time_ns=self._time_ns,
            is_tailing=self._group_id is None and not self._settings.is_given(setting.AUTO_OFFSET_RESET),
        )
        self._fetcher = Fetcher(
            self._positions,
            self._requester,
            self._leaders,
            FetchSettings(
                wait_ms=self._settings[setting.FETCH_MAX_WAIT_MS],
                bytes_min=self._settings[setting.FETCH_MIN_BYTES],
                bytes_max=self._settings[setting.FETCH_MAX_BYTES],
                partition_bytes_max=self._settings[setting.MAX_PARTITION_FETCH_BYTES],
                is_committed_only=self._is_committed_only,
                rack=self._settings[setting.CLIENT_RACK],
            ),
            replica_age_ms_max=self._settings[METADATA_MAX_AGE_MS],
            is_checked=self._settings[setting.CHECK_CRCS],
            on_out_of_range=self._finder.on_out_of_range,
            on_truncated=self._finder.on_truncated,
            on_recreated=self._finder.on_recreated,
            now_ms=monotonic_ms,
        )

    def _build_committing(self) -> None:
        is_automatic = self._settings[setting.ENABLE_AUTO_COMMIT] and self._group_id is not None
        interval_s = self._settings[setting.AUTO_COMMIT_INTERVAL_MS] / 1_000 if is_automatic else None
        self._committer = OffsetCommitter(
            self._positions,
            self._offset_requester,
            self._tasks,
            lambda: self._member,
            leaders=self._leaders,
            group_id=self._group_id or "",
            interval_s=interval_s,
            timeout_s=self._timeout_s,
            time_ns=self._time_ns,
        )
        self._rebalancing = ConsumerRebalancing(
            self._positions,
            self._committer.commit_before_revoking,
            self._on_partitions,
            self._is_evicted,
        )
        # A waiting poll wakes up to auto-commit, and to show that the application is still polling.
        self._wake_s = max(min(self._max_poll_interval_s / 2, self._timeout_s if interval_s is None else interval_s), WAKE_INTERVAL_S_MIN)
        self._fresh_s = min(
            FULL_POLL_INTERVAL_S, self._max_poll_interval_s / 20, FULL_POLL_INTERVAL_S if interval_s is None else interval_s
        )

    # Starting and closing

    async def start(self) -> Self:
        """Start the consumer, as `async with` does. The cluster does not have to be up yet.

        >>> consumer = await Consumer("127.0.0.1:9092").start()
        >>> await consumer.close()
        """
        if self._is_started:
            raise Misuse("the consumer was already started; create a new one")
        await self._background._open()
        self._expect_close()
        return self

    async def _open(self) -> None:
        for pool in self._pools:
            await pool.__aenter__()
        self._clock = asyncio.get_running_loop().time
        self._tracing = tracing_of(self._settings[CLIENT_ID] or "odradek-consumer", self._group_id)
        self._tasks.begin(self._leaders.run(), "topics")
        self._tasks.begin(self._fetcher.run(), "fetcher")
        if self._settings[ENABLE_METRICS_PUSH]:
            self._telemetry = Telemetry(
                self._requester.pool,
                lambda: metrics_of_consumer(self.statistics()),
                self._describe,
                request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000,
                now_ms=monotonic_ms,
                time_ns=self._time_ns,
            )
            self._tasks.begin(self._telemetry.run(), "metrics")
        self._note_poll()
        self._committer.restart_interval()
        self._is_started = True

    async def close(self, *, is_for_good: bool = False, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        """Auto-commit, call `on_revoked`, and leave the group. A poll that is waiting in another task raises ConsumerClosed.

        If an exception is in flight, as in a `finally` clause, the records of the last poll are not committed.

        `timeout_s` limits the wait for brokers; it does not interrupt a callback. Called from a callback, `close` returns immediately,
        and the consumer closes when the rebalance has completed.

        With a `group.instance.id`, the partitions wait for the next consumer with that id, unless `is_for_good` is set (KIP-1092).

        >>> await consumer.close()
        """
        await self._close(self._exception_in_flight.find(), is_for_good=is_for_good, timeout_s=timeout_s)

    async def _close(self, error: BaseException | None, *, is_for_good: bool = False, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        self._check_not_in_handler("close")
        self._note_close()
        if not self._is_started:
            return
        if self._closing is None:
            self._rewind_after(error)
            self._delivery.window.close()
            deadline_s = self._clock() + timeout_s
            if self._run is not None:
                self._run.close_by(self._clock() + timeout_s * HANDLERS_SHARE_OF_CLOSE)
            self._committer.automatic_calls.expire_at(deadline_s)
            self._closing = asyncio.create_task(self._shut_down(is_for_good, deadline_s), name="close consumer")
            self._fetcher.arrived.set()
        if self._rebalancing.is_in_callback:
            return
        if not self._closing.done():
            try:
                await asyncio.wait([self._closing])
            except asyncio.CancelledError:
                await self._abort()
                raise
        if not self._closing.cancelled():
            self._closing.result()
        self._rebalancing.raise_error()

    async def _close_abandoned(self) -> None:
        # An exception may be the reason why the program dropped the consumer, so the records of the last poll are not committed.
        self._delivery.rewind()
        await self.close()

    async def _abort(self) -> None:
        """Skip the rest of closing that needs a broker, and wait until the connections are released."""
        if self._closing is not None:
            if not self._is_torn_down:
                self._closing.cancel()
            await asyncio.wait([self._closing])

    @property
    def _is_closed(self) -> bool:
        return self._closing is not None and self._closing.done()

    async def _shut_down(self, is_for_good: bool, deadline_s: float) -> None:
        try:
            await self._rebalancing.wait(None)
            if self._run is not None:
                await self._run.ended.wait()
            self._start_leaving(is_for_good=is_for_good, deadline_s=deadline_s)
            await self._rebalancing.wait(None)
        finally:
            self._is_torn_down = True
            await self._calls.end()
            await self._rebalancing.cancel()
            if isinstance(self._member, ClassicMember):
                self._member.stop_joining()
            await self._tasks.end()
            await self._finder.close()
            if self._telemetry is not None:
                await self._telemetry.end()
            for pool in reversed(self._pools):
                await pool.__aexit__(None, None, None)

    def _on_left(self) -> None:
        # A closed consumer still reports its last positions and its membership.
        if self._closing is None:
            super()._on_left()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._close(error)

    def _rewind_after(self, error: BaseException | None) -> None:
        if error is not None:
            self._delivery.rewind()

    def _leave_commits_to_transactions(self) -> None:
        """For `transaction_from`. An auto-commit would skip the input of an aborted transaction."""
        if self._group_id is None:
            raise Misuse("transaction_from needs a consumer with a group.id")
        if self.is_auto_committing and self._settings.is_given(setting.ENABLE_AUTO_COMMIT):
            raise Misuse("transaction_from commits the consumer's offsets itself: remove enable.auto.commit=true")
        self._committer.interval_s = None

    # Polling

    def end_poll(self) -> None:
        """Make the poll that is waiting for records, or else the next one that would wait, return as if it had timed out.

        Unlike a cancellation, this lets a rebalance finish first. It does not affect a poll without a timeout.

        >>> consumer.pause(consumer.assignment)
        >>> consumer.end_poll()
        >>> await consumer.get_many(timeout_s=60)
        []
        """
        self._is_poll_ended = True
        self._fetcher.arrived.set()

    async def _await_records(self, deadline_s: float | None) -> bool:
        self._check_open()
        if self._rebalancing.is_current_task:
            raise Misuse("a rebalance callback cannot poll for records: it runs inside a poll")
        if deadline_s is None and self._member is None and not self._positions:
            raise Misuse("this consumer would wait forever: `subscribe` to topics, or `assign` partitions to it")
        try:
            await self._let_tasks_run()
            while True:
                if not await self._complete_rebalance(deadline_s):
                    return False
                await self._committer.auto_commit_if_due(deadline_s)
                if self._closing is not None or self._rebalancing.is_running:
                    continue
                self._topics.raise_error()
                self._finder.begin()
                self._fetcher.arrived.clear()
                if self._positions.has_news:
                    return True
                if not await self._wait_for_news(deadline_s):
                    self._check_open()
                    return False
        finally:
            self._note_poll()

    async def _let_tasks_run(self) -> None:
        """An application that never awaits anything else would starve the heartbeats for as long as records are buffered."""
        self._note_poll()
        if self._polled_s - self._yielded_s >= FULL_POLL_INTERVAL_S:
            for _ in range(BACKGROUND_TURNS):
                await asyncio.sleep(0)
            self._yielded_s = self._clock()

    async def _complete_rebalance(self, deadline_s: float | None) -> bool:
        """Apply what has changed in the group. Return False if the deadline passes first."""
        while True:
            self._note_poll()
            if self._rebalancing.is_running and not await self._rebalancing.wait(deadline_s):
                return False
            self._note_poll()
            self._check_open()
            self._tasks.check()
            self._rebalancing.raise_error()
            if self._member is None or not self._member.changed.is_set:
                return True
            self._delivery.window.close()
            self._rebalancing.start(self._member.settle)

    async def _wait_for_news(self, deadline_s: float | None) -> bool:
        """Wait for records, a position or a change in the group. Return False if the deadline has passed."""
        wait_s = self._wake_s if deadline_s is None else min(self._wake_s, deadline_s - self._clock())
        arrived = self._fetcher.arrived
        if self._is_poll_ended and deadline_s is not None:
            wait_s = 0.0
        await first_of([arrived] if self._member is None else [arrived, self._member.changed], wait_s)
        self._yielded_s = self._clock()
        if self._is_poll_ended and deadline_s is not None:
            self._is_poll_ended = False
            return False
        # A timer may fire slightly early, and the remainder is not worth waiting for.
        return deadline_s is None or self._yielded_s + TIMER_S < deadline_s

    def statistics(self) -> Statistics:
        """What was read so far, how much is buffered, and the lag. With `process`, a record counts as read when it has finished.

        >>> record = await consumer.get()
        >>> consumer.statistics().records
        1
        """
        self._delivery.window.sync()
        queued_bytes = sum(len(part.data) for state in self._positions.states() for part in state.parts)
        statistics = self._fetcher.counters.statistics(queued_bytes, self.lag())
        if self._run is None:
            return statistics
        return replace(
            statistics, records=statistics.records + self._run.finished_count, queued_bytes=queued_bytes + self._run.backlog.size
        )

    def processing(self, record: ConsumerRecord) -> AbstractContextManager[None]:
        """`with consumer.processing(record):` records an OpenTelemetry span around the processing, if tracing is set up.

        >>> record = await consumer.get()
        >>> with consumer.processing(record):
        ...     length = len(record.value)
        """
        return nullcontext() if self._tracing is None else self._tracing.processing(record)

    # What the parts of the consumer call

    def _check_open(self) -> None:
        self._check_started()
        if self._closing is not None:
            raise ConsumerClosed

    def _check_started(self) -> None:
        if not self._is_started:
            raise Misuse("the consumer is not open: use `async with Consumer(...) as consumer`")

    async def _request(self, work: Coroutine[Any, Any, Result]) -> Result:
        # Requests stay possible while the consumer is closing, because `on_revoked` may commit.
        if not self._is_started:
            work.close()
        self._check_started()
        return await self._calls.run(work)

    def _note_poll(self) -> None:
        self._polled_s = self._clock()

    def _is_alive(self) -> bool:
        # Records that are taken from a fresh window do not update `_polled_s`.
        idle_s = self._clock() - self._polled_s - self._fresh_s
        return idle_s < self._max_poll_interval_s or self._rebalancing.is_poll_waiting_for_commit

    def _is_evicted(self) -> bool:
        return self._member is not None and self._member.membership.is_lost

    def _has_joined(self) -> bool:
        return self._member is None or (self._member.coordinator_id is not None and not self._is_evicted())

    def _is_assignment_changing(self) -> bool:
        member = self._member
        return self._rebalancing.is_running or (member is not None and (member.is_rebalancing or member.changed.is_set))

    def _session_share_left(self) -> float:
        if self._member is None:
            return 1.0
        return self._member.session_left_s(self._clock()) / (self._settings[setting.SESSION_TIMEOUT_MS] / 1_000)

    def _wake_for_error(self) -> None:
        if self._topics.find_error():
            self._fetcher.arrived.set()

    def _on_metadata(self) -> None:
        self._wake_for_error()
        if not self._settings.is_given(setting.ALLOW_AUTO_CREATE_TOPICS):
            self._topics.warn_of_missing()
        self._subscribe_member()
        if self._member is not None:
            self._member.on_topics()
        self._fetcher.on_metadata()
        if self._telemetry is not None:
            self._telemetry.on_connected()

    def _describe(self) -> Mapping[str, str | None]:
        """The resource attributes of the pushed metrics (KIP-714)."""
        membership = self._group_identity if self._group_id is not None else None
        return {
            "client_rack": self._settings[setting.CLIENT_RACK],
            "group_id": self._group_id,
            "group_instance_id": self._settings[setting.GROUP_INSTANCE_ID],
            "group_member_id": membership.member_id if membership is not None else None,
        }

    def _wake(self) -> None:
        self._fetcher.wake()
        self._fetcher.arrived.set()

    def _on_partitions(self) -> None:
        if self._run is not None:
            self._run.on_assignment()
        self._topics.update()
        self._wake()
