"""Reads records from topics of any Kafka cluster, alone or as a member of a group.

    async with Consumer("127.0.0.1:9092", {"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
        await consumer.subscribe("orders")
        async for record in consumer:
            print(record.value)

What was handed out is committed by itself when the next records are asked for, as long as `enable.auto.commit` is on. Partitions come
and go only while records are asked for: those of a record in your hands are yours until then.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from types import TracebackType
from typing import Self, final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.committing import Committing
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.assignors import strategy_named
from odradek.client.consumer.core.fetch_session import FetchSettings
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.subscription import Subscription
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.consumer.position_finder import PositionFinder
from odradek.client.consumer.reading_positions import ReadingPositions
from odradek.client.consumer.rebalancing import ConsumerRebalancing
from odradek.client.consumer.record_delivery import HandingOut
from odradek.client.consumer.record_stream import RecordStream
from odradek.client.consumer.subscribing import PartitionSharing
from odradek.client.metrics.core.client_metrics import metrics_of_consumer
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.metrics.optional_tracing import tracing_of
from odradek.client.metrics.telemetry import Telemetry
from odradek.client.runtime.client_tasks import ClientTasks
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
from odradek.config.client.load import Given, load_client_settings


@final
class Consumer(RecordStream, ReadingPositions, PartitionSharing, Committing):
    """Settings have Kafka's names: `Consumer("127.0.0.1:9092", {"group.id": "billing", "max.poll.records": 100})`.

    >>> async with Consumer("127.0.0.1:9092", {"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
    ...     await consumer.subscribe("orders")
    ...     record = await consumer.get(timeout_s=10)
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        key_deserializer: Deserializer | RecordDeserializer | None = None,
        value_deserializer: Deserializer | RecordDeserializer | None = None,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
        time_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        """Without deserializers, keys and values are bytes. `auto.offset.reset=by_duration:...` counts back from `time_ns`.

        Raises:
            SettingError: a setting is unknown or its value not allowed.
            Misuse: there is no such assignment strategy.
        """
        given = dict(settings or {}) | ({BOOTSTRAP_SERVERS.name: bootstrap} if bootstrap is not None else {})
        self._settings = load_client_settings(setting.CONSUMER_SETTINGS, given)
        self._strategies = [strategy_named(name) for name in self._settings[setting.PARTITION_ASSIGNMENT_STRATEGY]]
        self._deserializers = key_deserializer, value_deserializer
        self._group_id = self._settings[setting.GROUP_ID]
        self._is_committing = self._settings[setting.ENABLE_AUTO_COMMIT] and self._group_id is not None
        identity = ClientIdentity(self._settings[CLIENT_ID] or "odradek-consumer", VERSION)
        addresses = parse_addresses(",".join(self._settings[BOOTSTRAP_SERVERS]))
        connector = connector or connector_for(self._settings, token)
        connect_timeout_s = self._settings[SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000
        self._pool = NodePool(addresses, identity, connector=connector, rng=rng, connect_timeout_s=connect_timeout_s)
        # A coordinator may keep a member waiting, and records must not wait with it.
        self._group_pool = NodePool(addresses, identity, connector=connector, rng=rng, connect_timeout_s=connect_timeout_s)
        self._timeout_s = self._settings[setting.DEFAULT_API_TIMEOUT_MS] / 1_000
        self._is_committed_only = self._settings[setting.ISOLATION_LEVEL] == "read_committed"
        self._time_ns = time_ns
        self._positions = Positions()
        self._subscription: Subscription | None = None
        self._rebalancing = ConsumerRebalancing(self._positions, self._commit_before_rebalance, self._on_partitions)
        self._member: ClassicMember | ConsumerMember | None = None
        self._telemetry: Telemetry | None = None
        self._tasks = ClientTasks(lambda _: self._fetcher.arrived.set())
        self._is_open = False
        self._asked_ms = self._committed_ms = 0

    # Its life

    async def start(self) -> Self:
        """Begin; `async with` does it. The cluster need not be there yet.

        >>> consumer = await Consumer("127.0.0.1:9092").start()
        >>> await consumer.close()
        """
        await self._pool.__aenter__()
        await self._group_pool.__aenter__()
        request_timeout_s = self._settings[REQUEST_TIMEOUT_MS] / 1_000
        self._requester = Requester(self._pool, request_timeout_s=request_timeout_s)
        self._group_requester = Requester(self._group_pool, request_timeout_s=request_timeout_s)
        self._leaders = TopicLeaders(
            self._requester,
            age_ms_max=self._settings[METADATA_MAX_AGE_MS],
            may_create=self._settings[setting.ALLOW_AUTO_CREATE_TOPICS],
            on_change=self._on_metadata,
        )
        self._finder = PositionFinder(
            self._positions,
            self._requester,
            self._group_requester,
            group_id=self._group_id,
            reset=self._settings[setting.AUTO_OFFSET_RESET],
            is_committed_only=self._is_committed_only,
            timeout_s=self._timeout_s,
            on_found=self._on_positions,
            time_ns=self._time_ns,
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
            now_ms=monotonic_ms,
        )
        self._out = HandingOut(self._positions, self._fetcher, *self._deserializers)
        self._tracing = tracing_of(self._settings[CLIENT_ID] or "odradek-consumer", self._group_id)
        self._tasks.begin(self._leaders.run(), "topics")
        self._tasks.begin(self._fetcher.run(), "fetcher")
        if self._settings[ENABLE_METRICS_PUSH]:
            self._telemetry = Telemetry(
                self._pool,
                lambda: metrics_of_consumer(self.statistics()),
                self._describe,
                request_timeout_s=request_timeout_s,
                now_ms=monotonic_ms,
                time_ns=self._time_ns,
            )
            self._tasks.begin(self._telemetry.run(), "metrics")
        self._asked_ms = self._committed_ms = monotonic_ms()
        self._is_open = True
        return self

    async def close(self, *, is_for_good: bool = False) -> None:
        """Commit what was handed out, if that is on, and leave the group at once.

        With a `group.instance.id` the partitions wait for the next consumer that has it, unless this one leaves for good (KIP-1092).

        >>> await consumer.close()
        """
        if not self._is_open:
            return
        self._is_open = False
        try:
            if self._member is not None:
                await self._member.leave(is_for_good=is_for_good)
            elif self._is_committing:
                await self._commit_quietly()
        finally:
            await self._tasks.end()
            if self._telemetry is not None:
                await self._telemetry.end()
            await self._finder.close()
            await self._group_pool.__aexit__(None, None, None)
            await self._pool.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.close()

    # What is read

    async def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Read exactly these partitions, without sharing them: each from its committed offset, or by `auto.offset.reset`.

        >>> await consumer.assign([TopicPartition("orders", 0)])
        """
        self._check_open()
        if self._member is not None:
            raise Misuse("this consumer has subscribed: its group assigns the partitions")
        wanted = list(partitions)
        for one in wanted:
            if not isinstance(one, TopicPartition):
                raise Misuse(f"assign takes TopicPartition(topic, number), not {one!r}; `subscribe` takes names of topics")
        self._positions.assign(wanted)
        self._leaders.use_only(dict.fromkeys(partition.topic for partition in self._positions))
        self._fetcher.wake()

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        """The partitions that are read now.

        >>> consumer.assignment
        frozenset({TopicPartition(topic='orders', partition=0)})
        """
        return frozenset(self._positions)

    # Records

    async def _await_records(self, deadline: float | None) -> bool:
        """See to everything that happens while records are asked for, until there are some (or an error); False when the time is over."""
        self._check_open()
        if deadline is None and self._member is None and not self._positions:
            raise Misuse("this consumer would wait for ever: `subscribe` to topics, or `assign` partitions to it")
        while True:
            self._tasks.check()
            self._asked_ms = monotonic_ms()
            await self._commit_if_due()
            if self._member is not None:
                await self._member.settle()
            self._finder.begin()
            self._fetcher.arrived.clear()
            if any(state.has_records or state.error is not None for state in self._positions.states()):
                return True
            if not await self._something_new(deadline):
                return False

    async def _something_new(self, deadline: float | None) -> bool:
        """Wait for records, for the group, or for a position; False when the time is over."""
        left_s = None if deadline is None else deadline - asyncio.get_running_loop().time()
        # The interval at which offsets are committed, and that in which the group sees that somebody is here.
        pause_s = self._settings[setting.AUTO_COMMIT_INTERVAL_MS] / 1_000 if self._is_committing else None
        timeouts = [one for one in (left_s, pause_s, self._settings[setting.MAX_POLL_INTERVAL_MS] / 2_000) if one is not None]
        arrived = self._fetcher.arrived
        await first_of([arrived] if self._member is None else [arrived, self._member.changed], min(timeouts))
        # A timer may come a little early, and what is left then is no time to wait for.
        return deadline is None or asyncio.get_running_loop().time() + TIMER_S < deadline

    def statistics(self) -> Statistics:
        """What was read so far, what waits to be handed out, and how far behind this consumer is.

        >>> record = await consumer.get()
        >>> consumer.statistics().records
        1
        """
        queued_bytes = sum(len(part.data) for state in self._positions.states() for part in state.parts)
        return self._fetcher.counters.statistics(queued_bytes, self.lag())

    def processing(self, record: ConsumerRecord) -> AbstractContextManager[None]:
        """`with consumer.processing(record):` is a span of OpenTelemetry around the work on a record, if that is set up.

        >>> record = await consumer.get()
        >>> with consumer.processing(record):
        ...     length = len(record.value)
        """
        return nullcontext() if self._tracing is None else self._tracing.processing(record)

    # What happens meanwhile

    def _check_open(self) -> None:
        if not self._is_open:
            raise Misuse("the consumer is not open: use `async with Consumer(...) as consumer`")

    def _is_alive(self) -> bool:
        return monotonic_ms() - self._asked_ms < self._settings[setting.MAX_POLL_INTERVAL_MS]

    def _on_metadata(self) -> None:
        self._subscribe_member()
        if self._member is not None:
            self._member.on_topics()
        self._fetcher.wake()
        if self._telemetry is not None:
            self._telemetry.on_connected()

    def _describe(self) -> Mapping[str, str | None]:
        """Whose metrics these are, in the words of KIP-714."""
        membership = self.membership if self._group_id is not None else None
        return {
            "client_rack": self._settings[setting.CLIENT_RACK],
            "group_id": self._group_id,
            "group_instance_id": self._settings[setting.GROUP_INSTANCE_ID],
            "group_member_id": membership.member_id if membership is not None else None,
        }

    def _on_positions(self) -> None:
        self._fetcher.wake()
        self._fetcher.arrived.set()

    def _on_partitions(self) -> None:
        if not self._leaders.follows_all:
            subscribed = self._member.topics if self._member is not None else ()
            self._leaders.use_only(sorted({*subscribed, *(partition.topic for partition in self._positions)}))
        self._fetcher.wake()
