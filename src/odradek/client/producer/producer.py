"""Writes records to topics of any Kafka cluster.

    async with Producer("127.0.0.1:9092") as producer:
        written = await producer.send("orders", b'{"order": 1}', key="customer-7")
        print(written.partition, written.offset)

`send` puts a record into a batch and returns at once; await what it returns, or `flush` for all. Records of one partition arrive in the
order in which they were sent, and once, as long as `enable.idempotence` is on.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, Final, Self, final

from odradek.base.errors import Misuse
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.errors import ClientError, NoBrokerReached
from odradek.client.metrics.core.client_metrics import metrics_of_producer
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.metrics.optional_tracing import tracing_of
from odradek.client.metrics.telemetry import Telemetry
from odradek.client.producer.bulk_sending import BulkSending
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.core.record_parts import Headers, as_bytes
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.interceptors import Interceptor, tell_acknowledged
from odradek.client.producer.limits import limits_of
from odradek.client.producer.placement import Partitioner, RecordPlacement
from odradek.client.producer.record_sending import BufferFull as BufferFull
from odradek.client.producer.record_sending import RecordSending
from odradek.client.producer.sender import Sender
from odradek.client.producer.transactional_sending import TransactionalSending
from odradek.client.producer.transactions import ProducerIdentity
from odradek.client.producer.unfinished_records import UnfinishedRecords
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.client.serialization import PairSerializer, RecordSerializer, Serializer, pair_serializer
from odradek.config.client import producer_settings as setting
from odradek.config.client.common_settings import (
    BOOTSTRAP_SERVERS,
    CLIENT_ID,
    ENABLE_METRICS_PUSH,
    METADATA_MAX_AGE_MS,
    REQUEST_TIMEOUT_MS,
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS,
)
from odradek.config.client.load import Given, load_client_settings
from odradek.records.compression import Codec, codec_named

ROUND_ROBIN: Final = ("org.apache.kafka.clients.producer.RoundRobinPartitioner", "RoundRobinPartitioner")
_LEVELS: Final = {
    Codec.GZIP: setting.COMPRESSION_GZIP_LEVEL,
    Codec.LZ4: setting.COMPRESSION_LZ4_LEVEL,
    Codec.ZSTD: setting.COMPRESSION_ZSTD_LEVEL,
}


@final
class Producer(RecordSending, BulkSending, TransactionalSending):
    """Settings have Kafka's names: `Producer("127.0.0.1:9092", {"linger.ms": 20, "compression.type": "zstd"})`.

    >>> async with Producer("127.0.0.1:9092", {"linger.ms": 20}) as producer:
    ...     written = await producer.send("drinks", "tea", key="anna")
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        key_serializer: Serializer | RecordSerializer | None = None,
        value_serializer: Serializer | RecordSerializer | None = None,
        partitioner: Partitioner | None = None,
        interceptors: Sequence[Interceptor] = (),
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
        time_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        """Without serializers, keys and values are bytes or text. `time_ns` is the time that records get.

        Raises:
            SettingError: a setting is unknown or its value not allowed.
            Misuse: settings contradict each other.
        """
        given = dict(settings or {}) | ({BOOTSTRAP_SERVERS.name: bootstrap} if bootstrap is not None else {})
        self._settings = load_client_settings(setting.PRODUCER_SETTINGS, given)
        self._limits = limits_of(self._settings)
        super().__init__(buffer_size=self._settings[setting.BUFFER_MEMORY])
        self._block_s = self._settings[setting.MAX_BLOCK_MS] / 1_000
        self._key_serializer: Serializer | None = None
        self._value_serializer: Serializer | None = None
        # Only for those that look at headers, because the other way costs less.
        self._pair_serializer: PairSerializer | None = None
        if isinstance(key_serializer, RecordSerializer) or isinstance(value_serializer, RecordSerializer):
            self._pair_serializer = pair_serializer(key_serializer or _plain, value_serializer or _plain)
        else:
            self._key_serializer, self._value_serializer = key_serializer, value_serializer
        self._partitioner = partitioner
        self._interceptors = interceptors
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
        self._tasks = ClientTasks(self._give_up)
        self._telemetry: Telemetry | None = None
        self._is_open = self._sees_each_record = False

    # Its life

    async def start(self) -> Self:
        """Begin to send; `async with` does it. The cluster need not be there yet.

        >>> producer = await Producer("127.0.0.1:9092").start()
        >>> await producer.close()
        """
        await self._pool.__aenter__()
        requester = Requester(self._pool, request_timeout_s=self._settings[REQUEST_TIMEOUT_MS] / 1_000)
        self._leaders = TopicLeaders(requester, age_ms_max=self._settings[METADATA_MAX_AGE_MS], may_create=True, on_change=self._on_topics)
        self._placement = RecordPlacement(
            self._accumulator,
            self._leaders,
            sticky_bytes=self._limits.batch_size,
            record_size_max=self._limits.request_size,
            buffer_size=self._buffer_size,
            are_keys_ignored=self._settings[setting.PARTITIONER_IGNORE_KEYS],
            is_adaptive=self._settings[setting.ADAPTIVE_PARTITIONING],
            is_in_turn=self._settings[setting.PARTITIONER_CLASS] in ROUND_ROBIN,
            partitioner=self._partitioner,
            key_serializer=self._key_serializer,
            value_serializer=self._value_serializer,
            pair_serializer=self._pair_serializer,
            wait_s=self._block_s,
            now_ms=monotonic_ms,
            time_ns=self._time_ns,
            rng=self._rng,
            hurry=self._hurry,
            wake=self._wake,
        )
        self._unfinished = UnfinishedRecords(self._accumulator, self._placement, self._hurry)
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
        self._tasks.begin(self._sender.run(), "sender")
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
        self._sees_each_record = bool(self._interceptors) or self._pair_serializer is not None or self._tracing is not None
        self._is_plain = transactional_id is None and not self._interceptors and self._tracing is None
        if transactional_id is not None:
            try:
                await self._identity.begin_transactional()
            except BaseException:
                await self._end()
                raise
        return self

    async def close(self) -> None:
        """Send what waits, then end.

        >>> await producer.close()
        """
        if self._is_open:
            try:
                await self.flush()
            finally:
                await self._end()

    async def _end(self) -> None:
        self._is_open = self._is_plain = False
        await self._tasks.end()
        self._give_up(ClientError("the producer was closed before the record was sent"))
        if self._telemetry is not None:
            await self._telemetry.end()
        await self._pool.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if error is None:
            await self.close()
        else:
            # Whatever failed shall be seen at once, and not after all records have been tried for minutes.
            await self._end()

    # Records

    def _send_watched(
        self, topic: str, key: Any, value: Any, partition: int | None, headers: Headers | None, timestamp_ms: int | None
    ) -> Delivery | None:
        self._check_may_send()
        for interceptor in self._interceptors:
            key, value = interceptor.on_send(topic, key, value)
        span = None
        if self._tracing is not None:
            span, headers = self._tracing.sending(topic, headers)
        delivery = self._placement.send(topic, key, value, partition, headers, timestamp_ms)
        if delivery is None:
            return None
        if self._tracing is not None and span is not None:
            self._tracing.end_with(span, delivery)
        if self._interceptors:
            self._tasks.begin(tell_acknowledged(self._interceptors, delivery), "interceptors")
        return delivery

    def _check_may_send(self) -> None:
        if not self._is_open:
            raise Misuse("the producer is not open: use `async with Producer(...) as producer`")
        self._tasks.check()
        self._identity.check_may_send()

    async def room(self) -> None:
        """Wait until half of `buffer.memory` is free.

        Raises:
            DeadlinePassed: it is not within `max.block.ms`.

        >>> await producer.room()
        """
        await self._unfinished.until_at_most(self._buffer_size // 2, self._block_s)

    async def flush(self) -> None:
        """Wait until every record that was sent before is written or given up; what was given up is told by its delivery.

        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.flush()
        >>> delivery.is_done
        True
        """
        await self._unfinished.until_none()

    async def partitions(self, topic: str, *, timeout_s: float | None = None) -> int:
        """How many partitions a topic has.

        With `timeout_s`, that is waited instead of `max.block.ms`, and not at all for a cluster that was never reached.

        Raises:
            ClientError: the cluster refuses the topic, or it cannot be found out within `max.block.ms`.

        >>> await producer.partitions("drinks")
        1
        """
        try:
            async with asyncio.timeout(self._block_s if timeout_s is None else timeout_s):
                while (described := self._leaders.topic(topic)) is None:
                    if (refusal := self._placement.refusal(topic)) is not None:
                        raise refusal
                    if timeout_s is not None and isinstance(self._leaders.last_error, NoBrokerReached):
                        raise self._leaders.last_error
                    await asyncio.sleep(0.01)
        except TimeoutError:
            late = self._placement.unknown(topic, timeout_s)
            raise late from late.__cause__
        return len(described.partitions)

    def statistics(self) -> Statistics:
        """What was written so far, and what waits.

        >>> written = await producer.send("drinks", "tea")
        >>> producer.statistics().records
        1
        """
        return self._accumulator.counters.statistics(self._unfinished.size)

    # What happens meanwhile

    def _on_topics(self) -> None:
        self._placement.on_topics()
        if self._telemetry is not None:
            self._telemetry.on_connected()
        self._sender.wake()

    def _give_up(self, error: ClientError) -> None:
        self._is_plain = False
        self._accumulator.give_up_all(error)
        self._placement.give_up_all(error)

    def _wake(self) -> None:
        self._sender.wake()

    def _hurry(self) -> None:
        """Somebody waits: batches need not linger, unless the user has said for how long."""
        if not self._settings.is_given(setting.LINGER_MS):
            self._accumulator.is_hurried = True
        self._sender.wake()


def _plain(topic: str, data: Any) -> bytes | None:
    return as_bytes(data)
