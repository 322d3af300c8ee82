"""Compacted topics that store the state of a service, such as a schema registry or a Connect worker.

This module creates or validates the topics and replays them to their end. A write completes only after it has been replayed.

    count = await prepared(admin, TopicPlan(name="_schemas", partitions=1), holds="schemas", log=log)
    async with StateTopics(producer, consumer, partitions, replay, on_unreadable=warn) as topics: ...

All servers in a cluster read the same topics and see each other's writes. Compaction keeps the last record of each key. Any other cleanup
policy would eventually lose state.

If a topic is rewound or replaced, the replayed state is invalid. Reading stops and every call fails, until the owner rebuilds its state
with a new `StateTopics`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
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
from odradek.client.errors import BrokerError, ClientError, OperationTimedOut
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.producer.producer import Producer

POLICY: Final = "cleanup.policy"
COMPACT: Final = "compact"
REPLICAS_WANTED: Final = 3
# Compaction skips the active segment, and a start replays every record in it. By default, that is a week of them.
SEGMENT_MS: Final = 1_800_000
_SEGMENT_SETTING: Final = "segment.ms"
# Without a deadline, a topic with many keys and few writes collects small segments until they outweigh its keys.
COMPACTION_LAG_MS: Final = 86_400_000
_LAG_SETTING: Final = "max.compaction.lag.ms"
RECORDS_AT_ONCE: Final = 2_000
# The producer and consumer settings for state topics.
WRITING: Final = {"acks": "all", "linger.ms": "0", "delivery.timeout.ms": "30000"}
READING: Final = {"auto.offset.reset": "earliest", "enable.auto.commit": "false", "allow.auto.create.topics": "false"}
# The backoff before reading resumes after a cluster error.
_PAUSE_S: Final = 0.5
_VISIBLE_ATTEMPTS_MAX: Final = 60
# How long shutdown waits for in-flight records, whose writers have already stopped waiting.
CLOSING_S: Final = 5.0
# Poll the position at this interval. If a log ends in transaction markers or a compaction gap, no record signals its end.
_CHECK_S: Final = 0.005
# How long a call waits for the history check that follows a lost connection.
UNCHECKED_S_MAX: Final = 30.0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopicPlan:
    """A state topic and the settings to create it with. A `replicas` of -1 uses the cluster's default."""

    name: str
    partitions: int
    replicas: int = REPLICAS_WANTED
    settings: Mapping[str, str] = field(default_factory=dict)


async def prepared(admin: AdminClient, plan: TopicPlan, *, holds: str, log: logging.Logger) -> int:
    """Create the topic, or validate the existing one, and return its partition count. `holds` names its contents in errors: "schemas".

    Raises:
        StartRefused: the topic cannot be created, or its configuration would lose data.
    """
    brokers = len((await admin.describe_cluster()).brokers)
    if plan.replicas > brokers:
        log.info("lowered a topic's replication factor because there are too few brokers", extra={"topic": plan.name, "brokers": brokers})
    new = NewTopic(plan.partitions, min(plan.replicas, brokers), {**plan.settings, POLICY: COMPACT})
    try:
        (await admin.create_topics({plan.name: new})).single()
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise StartRefused(f"the topic {plan.name} cannot be created: {error}") from error
        return await _checked(admin, plan, holds)
    await _partition_count(admin, plan.name)
    return plan.partitions


async def compact_often(admin: AdminClient, names: Collection[str], *, log: logging.Logger) -> None:
    """Lower `segment.ms` and `max.compaction.lag.ms` of topics whose keys are rewritten constantly, unless an operator has set them.

    They are not set at creation, because a cluster's policy or ACLs may reject them, and the topic works without them.
    """
    try:
        settings = (await admin.topic_settings(names, [_SEGMENT_SETTING, _LAG_SETTING])).all()
        for key, value_max in ((_SEGMENT_SETTING, SEGMENT_MS), (_LAG_SETTING, COMPACTION_LAG_MS)):
            current = {name: setting for name, by_name in settings.items() if (setting := by_name.get(key)) is not None}
            slow = [name for name, setting in current.items() if not setting.is_own and int(setting.value or 0) > value_max]
            if slow:
                (await admin.alter_topic_settings(slow, {key: str(value_max)})).all()
            # A topic whose `segment.ms` was left alone needs no deadline either.
            settings = {name: settings[name] for name in slow}
    except ClientError as error:
        log.info(
            "state topics are compacted rarely, which slows a start; lower their segment.ms",
            extra={"topics": ", ".join(names), "reason": str(error)},
        )


async def _partition_count(admin: AdminClient, name: str) -> int:
    """Apache Kafka confirms a new topic before its brokers know it, so wait for that. Raises StartRefused."""
    for _ in range(_VISIBLE_ATTEMPTS_MAX):
        topic = (await admin.describe_topics([name])).topics[name]
        if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return len(topic.partitions)
        await asyncio.sleep(_PAUSE_S)
    raise StartRefused(f"the topic {name} cannot be created: the brokers still do not list it")


async def _checked(admin: AdminClient, plan: TopicPlan, holds: str) -> int:
    count = await _partition_count(admin, plan.name)
    if plan.partitions == 1 and count != 1:
        raise StartRefused(f"the topic {plan.name} has {count} partitions, but {holds} need exactly one to stay in order")
    policy = (await admin.topic_settings([plan.name], [POLICY])).single()[POLICY].value
    if policy != COMPACT:
        raise StartRefused(
            f"the topic {plan.name} has {POLICY}={policy}, so its {holds} would eventually be deleted; fix it with `odradek topic alter "
            f"{plan.name} --set {POLICY}={COMPACT}`"
        )
    return count


@final
class StateTopics:
    """Use it with `async with`. `replay` receives every record in order and must not raise."""

    def __init__(
        self,
        producer: Producer,
        consumer: Consumer,
        partitions: Sequence[TopicPartition],
        replay: Callable[[ConsumerRecord], None],
        *,
        on_unreadable: Callable[[ClientError], None],
        start_offsets: Mapping[TopicPartition, int] | None = None,
        records_per_turn: int = RECORDS_AT_ONCE,
    ) -> None:
        """`on_unreadable` is called once per outage. Reading resumes automatically."""
        self._start_offsets = start_offsets or {}
        self._records_per_turn = records_per_turn
        self.producer = producer
        self.consumer = consumer
        self._partitions = partitions
        self._replay = replay
        self._on_unreadable = on_unreadable
        # Set after each batch of records is replayed, to wake waiting callers.
        self._has_read = asyncio.Event()
        self._history = consumer.track_history()
        self._has_diverged = asyncio.Event()
        self.divergence: LogDiverged | None = None

    async def __aenter__(self) -> Self:
        """Raises ClientError if the cluster is unreachable."""
        await self.producer.start()
        try:
            await self.consumer.start()
            await self.consumer.assign(self._partitions)
            for partition, offset in self._start_offsets.items():
                self.consumer.seek(partition, offset)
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

    async def diverged(self) -> LogDiverged:
        """Wait until a topic turns out to be rewound or replaced."""
        await self._has_diverged.wait()
        assert self.divergence is not None, "it is set before the event"
        return self.divergence

    def positions(self) -> dict[TopicPartition, int | None]:
        """How far each partition has been replayed, for `ServiceHealth`."""
        positions = self.consumer.positions()
        return {partition: positions.get(partition) for partition in self._partitions}

    async def write(self, topic: str, records: Sequence[tuple[bytes, bytes | None]], *, partition: int | None = None) -> None:
        """Write keys and values, and wait until they have been replayed. Without `partition`, records are partitioned by key.

        Raises:
            ClientError: a record could not be written.
        """
        await self.reached({})
        sent = [self.producer.send(topic, value, key=key, partition=partition) for key, value in records]
        ends: dict[TopicPartition, int] = {}
        for one in [await delivery for delivery in sent]:
            ends[TopicPartition(one.topic, one.partition)] = (one.offset or 0) + 1
        await self.reached(ends)

    async def catch_up(self) -> None:
        """Wait until everything committed before now has been replayed. Raises ClientError if the end offsets are unavailable."""
        await self.reached(await self.consumer.offsets_at(LATEST_TIMESTAMP))

    async def reached(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Wait until all records before these offsets have been replayed, and all that was replayed is known to be in the topics still.

        Raises:
            LogDiverged: a topic was rewound or replaced.
            ClientError: the reader has stopped, or has lost its brokers.
        """
        now_s = asyncio.get_running_loop().time
        checked_s = now_s()
        while True:
            self._has_read.clear()
            if self.divergence is not None:
                raise self.divergence.with_traceback(None)
            if all(map(self._history.is_checked, self._partitions)):
                checked_s, positions = now_s(), self.consumer.positions()
                if all(positions.get(partition, 0) >= offset for partition, offset in offsets.items()):
                    return
            elif now_s() - checked_s > UNCHECKED_S_MAX:
                raise OperationTimedOut(f"the topics with the server's state have been unreachable for {UNCHECKED_S_MAX:.0f} s")
            if self._reading.done():
                raise ClientError("the server is stopping and no longer reads its topics")
            with suppress(TimeoutError):
                async with asyncio.timeout(_CHECK_S):
                    await self._has_read.wait()

    async def _read(self) -> None:
        is_lost = False
        while True:
            try:
                records = await self.consumer.get_many(self._records_per_turn)
            except LogDiverged as divergence:
                self.divergence = divergence
                self._has_diverged.set()
                return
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
            # A poll does not yield while the consumer has records.
            await asyncio.sleep(0)
