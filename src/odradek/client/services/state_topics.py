"""Topics that keep the state of a server, such as a registry or a worker of Connect: made or checked, read to their end, and written so
that a write counts once the state has it.

    count = await prepared(admin, TopicPlan(name="_schemas", partitions=1), holds="schemas", log=log)
    async with StateTopics(producer, consumer, partitions, replay, on_unreadable=warn) as topics: ...

All servers of a cluster read the same topics, and see what any of them writes. Compaction keeps the last record of each key; with another
policy a topic would lose state after a time.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Self, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import ClientError, Refused
from odradek.client.producer.producer import Producer

POLICY: Final = "cleanup.policy"
COMPACT: Final = "compact"
REPLICAS_WANTED: Final = 3
RECORDS_AT_ONCE: Final = 2_000
# What servers set for clients that keep state.
WRITING: Final = {"acks": "all", "linger.ms": "0", "delivery.timeout.ms": "30000"}
READING: Final = {"auto.offset.reset": "earliest", "enable.auto.commit": "false"}
# Reading takes no longer than this to begin again after an error of the cluster.
_PAUSE_S: Final = 0.5
# What a stop waits for records that are under way: whoever wrote them does not wait any more.
CLOSING_S: Final = 5.0
# A log may end with markers, or with what a compaction has left: then no record says that its end was reached.
_CHECK_S: Final = 0.005


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopicPlan:
    """One of the topics, and how it is made where it is missing. A `replicas` of -1 leaves them to the cluster."""

    name: str
    partitions: int
    replicas: int = REPLICAS_WANTED
    settings: Mapping[str, str] = field(default_factory=dict)


async def prepared(admin: AdminClient, plan: TopicPlan, *, holds: str, log: logging.Logger) -> int:
    """Make the topic, or check the one that is there; how many partitions it has. `holds` is what would be lost, as "schemas".

    Raises:
        StartRefused: it would lose what is written into it.
    """
    brokers = len((await admin.describe_cluster()).brokers)
    if plan.replicas > brokers:
        log.info("a topic gets fewer replicas, as there are not enough brokers", extra={"topic": plan.name, "brokers": brokers})
    new = NewTopic(plan.partitions, min(plan.replicas, brokers), {**plan.settings, POLICY: COMPACT})
    try:
        (await admin.create_topics({plan.name: new})).single()
    except Refused as error:
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise StartRefused(f"the topic {plan.name} cannot be created: {error}") from error
        return await _checked(admin, plan, holds)
    return plan.partitions


async def _checked(admin: AdminClient, plan: TopicPlan, holds: str) -> int:
    count = len((await admin.describe_topics([plan.name])).topics[plan.name].partitions)
    if plan.partitions == 1 and count != 1:
        raise StartRefused(f"the topic {plan.name} has {count} partitions, and {holds} need exactly one, or their order is lost")
    policy = (await admin.topic_settings([plan.name], [POLICY])).single()[POLICY].value
    if policy != COMPACT:
        raise StartRefused(
            f"the topic {plan.name} has {POLICY}={policy}, so that its {holds} would be deleted after a time; "
            f"`odradek topic alter {plan.name} --set {POLICY}={COMPACT}` repairs it"
        )
    return count


@final
class StateTopics:
    """`async with` it. `replay` gets every record in its order, and raises nothing."""

    def __init__(
        self,
        producer: Producer,
        consumer: Consumer,
        partitions: Sequence[TopicPartition],
        replay: Callable[[ConsumerRecord], None],
        *,
        on_unreadable: Callable[[ClientError], None],
    ) -> None:
        """`on_unreadable` is called once when the cluster does not answer; reading goes on by itself."""
        self.producer = producer
        self.consumer = consumer
        self._partitions = partitions
        self._replay = replay
        self._on_unreadable = on_unreadable
        # Set by each portion of records, for those who wait for one of them.
        self._has_read = asyncio.Event()

    async def __aenter__(self) -> Self:
        """Raises ClientError if the cluster cannot be reached."""
        await self.producer.start()
        try:
            await self.consumer.start()
            await self.consumer.assign(self._partitions)
        except BaseException:
            await self.producer.close()
            raise
        self._reading = asyncio.create_task(self._read(), name="read topics of state")
        return self

    async def __aexit__(self, *_: object) -> None:
        self._reading.cancel()
        await asyncio.wait([self._reading])
        await self.consumer.close()
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSING_S):
                await self.producer.close()

    async def write(self, topic: str, records: Sequence[tuple[bytes, bytes | None]], *, partition: int | None = None) -> None:
        """Append keys and values, and wait until they were replayed; without a partition the keys decide.

        Raises:
            ClientError: the cluster does not take one.
        """
        sent = [self.producer.send(topic, value, key=key, partition=partition) for key, value in records]
        ends: dict[TopicPartition, int] = {}
        for one in [await delivery for delivery in sent]:
            ends[TopicPartition(one.topic, one.partition)] = (one.offset or 0) + 1
        await self.reached(ends)

    async def catch_up(self) -> None:
        """Wait until everything was replayed that counted before now. Raises ClientError if the cluster does not say it."""
        await self.reached(await self.consumer.offsets_at(LATEST_TIMESTAMP))

    async def reached(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Wait until the records before these offsets were replayed. Raises ClientError if that cannot be any more."""
        while True:
            self._has_read.clear()
            positions = self.consumer.positions()
            if all(positions.get(partition, 0) >= offset for partition, offset in offsets.items()):
                return
            if self._reading.done():
                raise ClientError("the server stops, and does not read its topics any more")
            with suppress(TimeoutError):
                async with asyncio.timeout(_CHECK_S):
                    await self._has_read.wait()

    async def _read(self) -> None:
        is_lost = False
        while True:
            try:
                records = await self.consumer.get_many(RECORDS_AT_ONCE)
            except ClientError as error:
                if not is_lost:
                    self._on_unreadable(error)
                is_lost = True
                await asyncio.sleep(_PAUSE_S)
                continue
            is_lost = False
            for record in records:
                self._replay(record)
            self._has_read.set()
