"""One shard of a coordinator over a log in memory: runner, the writes of its turns and the markers of transactions are the real ones."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.coordinators.parts import CoordinatorParts
from odradek.broker.coordinators.peer_channel import PeerChannels
from odradek.broker.coordinators.shard_runner import RunnerParts, ShardRunner
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.producer_ids import ProducerIdSource
from odradek.broker.transactions.coordinator import TransactionCoordinator
from odradek.broker.transactions.effects import TransactionEffects
from odradek.broker.transactions.markers import TransactionMarkers
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.coordinator.group import records as group_records
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.group.shard import GroupShard
from odradek.coordinator.record import RecordTypes
from odradek.coordinator.transaction import records as transaction_records
from odradek.coordinator.transaction.settings import TransactionSettings
from odradek.coordinator.transaction.shard import TransactionShard
from odradek.net.dialler import Dialler
from odradek.net.network import SystemNetwork
from odradek.net.peer_client import PeerClient
from odradek.net.turn import Turn
from odradek.protocol.message import Message
from odradek.records.builder import NO_SEQUENCE, encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from tests.broker.small_node import NODE_ID, SmallNode

Entry = tuple[bytes | None, bytes | None]


def coordinator_parts(node: SmallNode, appends: AppendTurn) -> CoordinatorParts:
    """What the coordinators of `node` would get. Made within a running loop."""
    loop = asyncio.get_running_loop()
    turn = Turn(loop.call_soon)
    brokers = BrokerPeers(PeerClient(SystemNetwork(), "test"), node.metadata, "PLAINTEXT")
    return CoordinatorParts(
        clock=node.clock,
        rng=node.rng,
        settings=node.settings,
        configuration=DynamicConfiguration(node.settings, NODE_ID),
        metadata=node.metadata,
        partitions=node.partitions,
        purgatory=node.purgatory,
        pool=node.pool,
        appends=appends,
        tasks=asyncio.TaskGroup(),
        loop=loop,
        channels=PeerChannels(brokers, Dialler(SystemNetwork(), loop, turn), turn, loop, asyncio.TaskGroup(), "test"),
    )


def transaction_coordinator(parts: CoordinatorParts) -> TransactionCoordinator:
    """A coordinator that follows no metadata, so that it has no transactions and nobody can ask it."""
    return TransactionCoordinator(parts, _no_producer_ids(), lambda index: None)


class Bench:
    """A small node, its turns, and the retries of markers, which happen when a test says so. Made within a running loop."""

    def __init__(self) -> None:
        self.node = SmallNode()
        loop = asyncio.get_running_loop()
        self.appends = AppendTurn(Turn(loop.call_soon), self.node.purgatory, self.node.clock)
        self.retries: list[Callable[[], None]] = []
        self.parts = coordinator_parts(self.node, self.appends)
        self.markers = TransactionMarkers(self.parts, lambda index: None, lambda delay_s, retry: self.retries.append(retry))

    def write(self, topic: str, entries: Sequence[Entry]) -> None:
        """Put plain records into the log, in a batch each."""
        partition = self.node.partition(topic)
        for key, value in entries:
            batch = encode_batch([Record(0, 1_000, key, value)])
            partition.log.append(batch, partition.leader_epoch, self.node.clock.now_ms())
        partition.after_append()

    def transactions(self, settings: TransactionSettings | None = None) -> ShardRunner[TransactionShard]:
        """The coordinator of `__transaction_state`, which has one partition and is not loaded yet."""
        chosen = settings or TransactionSettings()
        effects = TransactionEffects(_no_producer_ids(), self.appends, self.node.purgatory, self.markers, _never)
        parts = self._parts(transaction_records.RECORD_TYPES, skips_unreadable_records=True)
        runner = ShardRunner(
            self.node.partition(TRANSACTION_STATE_TOPIC),
            lambda: TransactionShard(lambda: chosen),
            lambda: self.node.image,
            parts,
            effects.perform,
            lambda runner: None,
        )
        self.appends.add_follower(runner.after_writes)
        return runner

    def groups(self) -> ShardRunner[GroupShard]:
        """The coordinator of `__consumer_offsets`, as above."""
        runner = ShardRunner(
            self.node.partition(GROUP_METADATA_TOPIC),
            lambda: GroupShard(GroupSettings, random.Random(1)),
            lambda: self.node.image,
            self._parts(group_records.RECORD_TYPES, skips_unreadable_records=False),
            lambda runner, effect: None,
            lambda runner: None,
        )
        self.appends.add_follower(runner.after_writes)
        return runner

    def _parts(self, record_types: RecordTypes, *, skips_unreadable_records: bool) -> RunnerParts:
        node = self.node
        return RunnerParts(
            clock=node.clock,
            pool=node.pool,
            purgatory=node.purgatory,
            appends=self.appends,
            record_types=record_types,
            commit_timeout_ms=lambda: 5_000,
            load_bytes_max=1 << 20,
            compression=Codec.NONE,
            base_sequence=NO_SEQUENCE,
            skips_unreadable_records=skips_unreadable_records,
        )


def on_bench(scenario: Callable[[Bench], Coroutine[Any, Any, None]]) -> None:
    """Let `scenario` happen."""

    async def play() -> None:
        await scenario(Bench())

    asyncio.run(play())


class _NoController:
    async def decide(self, message: Message, api_version: int) -> Message:
        raise AssertionError("no epoch is used up here")


def _no_producer_ids() -> ProducerIdSource:
    return ProducerIdSource(_NoController(), NODE_ID, lambda: 1)


def _never(work: Coroutine[None, None, None]) -> None:
    work.close()
    raise AssertionError("no epoch is used up here")
