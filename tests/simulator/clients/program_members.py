"""Members of groups with `odradek.client`: some read, and commit by themselves or by its clock; others copy exactly once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from functools import partial
from typing import Any

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.client.producer.transactions import Fenced
from tests.simulator.checkers.handed_out import HandedOut
from tests.simulator.checkers.transaction_operations import (
    EndAcknowledged,
    EndAsked,
    Isolation,
    OffsetAcknowledged,
    OffsetSent,
    ProducerBegan,
    Sent,
    TransactionBegan,
)
from tests.simulator.clients.group_consumers import COPIER_TIMEOUT_MS, COPY_OF, STALL_MS_MAX
from tests.simulator.clients.group_members import REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS, GroupProtocol
from tests.simulator.clients.polling import Polling
from tests.simulator.clients.program_writers import acknowledge
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.record_scene import back_off

STRATEGIES = ("range", "roundrobin", "cooperative-sticky", "range,cooperative-sticky")


class Member:
    """Comes and goes, and at times dies, until the scene is done. `work` is what it does between two calls for records."""

    def __init__(self, scene: ClusterScene, name: str, group: str, topics: tuple[str, ...], protocols: tuple[GroupProtocol, ...]) -> None:
        self.name = name
        self._scene = scene
        self._group = group
        self._topics = topics
        self._protocols = protocols
        self._machine = Machine(scene, name)
        self._ledger = scene.ledgers[group]
        self._polling: Polling | None = None

    async def run(self) -> None:
        scene, rng = self._scene, self._machine.rng
        while not scene.is_done:
            dies_after_s = rng.randint(2, 12) if not scene.is_over and rng.random() < 0.4 else None
            if not await self._machine.run(self._live(), dies_after_s=dies_after_s):
                self._ledger.vanished(self.name)
                scene.count("members lost")
            await asyncio.sleep(rng.choice((0, 0.5, 4)))

    async def _live(self) -> None:
        raise NotImplementedError

    def _consumer(self, isolation: Isolation, *, is_committing: bool, kind: Callable[..., Any] = Consumer) -> Consumer:
        rng = self._machine.rng
        settings = {
            "group.id": self._group,
            "group.protocol": rng.choice(self._protocols).value,
            "auto.offset.reset": "earliest",
            "isolation.level": str(isolation),
            "enable.auto.commit": is_committing,
            "auto.commit.interval.ms": rng.choice((100, 2_000)),
            "max.poll.interval.ms": REBALANCE_TIMEOUT_MS,
        }
        if settings["group.protocol"] == GroupProtocol.CLASSIC.value:
            # All members of a group have to have a strategy in common.
            strategies = self._scene.rng_for(f"{self._group}/strategies").choice(STRATEGIES)
            settings |= {
                "session.timeout.ms": SESSION_TIMEOUT_MS,
                "heartbeat.interval.ms": rng.choice((300, 1_500)),
                "partition.assignment.strategy": strategies,
            }
        return self._machine.consumer(settings, kind)

    async def _subscribe(self, consumer: Consumer) -> None:
        await consumer.subscribe(self._topics, on_assigned=self._on_assigned, on_revoked=self._on_revoked)

    def _on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        if self._machine.is_asked_by_the_dead:
            return
        assert self._polling is not None
        self._polling.forget(partitions)
        self._scene.note(self.name, "is given", {"partitions": [str(one) for one in sorted(partitions)]})
        for partition in sorted(partitions):
            self._ledger.took(self.name, partition, self._scene.now_ms)

    def _on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        if self._machine.is_asked_by_the_dead:
            return
        assert self._polling is not None
        self._polling.forget(partitions)
        self._scene.note(self.name, "gives up", {"partitions": [str(one) for one in sorted(partitions)]})
        for partition in sorted(partitions):
            self._ledger.gave_up(self.name, partition)


class GroupReader(Member):
    """Reads what it is given. That it has read it is committed by the client, or by itself."""

    def __init__(
        self,
        scene: ClusterScene,
        name: str,
        group: str,
        topics: tuple[str, ...],
        protocols: tuple[GroupProtocol, ...],
        handed_out: HandedOut,
    ) -> None:
        super().__init__(scene, name, group, topics, protocols)
        self._handed_out = handed_out

    async def _live(self) -> None:
        scene, rng = self._scene, self._machine.rng
        isolation, is_committing = rng.choice(list(Isolation)), rng.random() < 0.6
        rounds = rng.randint(10, 200)
        consumer = self._consumer(isolation, is_committing=is_committing)
        async with consumer:
            self._polling = Polling(scene, self._machine, consumer, isolation, self._handed_out)
            await self._subscribe(consumer)
            while not scene.is_done and (scene.is_over or rounds > 0):
                rounds -= 1
                records = await self._polling.poll(rng.choice((0.05, 0.5)))
                if not is_committing and records and rng.random() < 0.5:
                    try:
                        await consumer.commit()
                    except ClientError as error:
                        scene.note(self.name, "could not commit", {"error": error})
                await asyncio.sleep(rng.choice((0, 0, 0.02, 0.3)))


class ProgramCopier(Member):
    """Copies as the manual says, with the offsets in the same transaction."""

    def __init__(self, scene: ClusterScene, name: str, group: str, source: str, target: str, protocols: tuple[GroupProtocol, ...]) -> None:
        super().__init__(scene, name, group, (source,), protocols)
        self._target = target
        self._sessions_count = 0

    async def _live(self) -> None:
        scene, history = self._scene, self._scene.transactions
        self._sessions_count += 1
        session = f"{self.name}/{self._sessions_count}"
        consumer = self._consumer(Isolation.READ_COMMITTED, is_committing=False)
        producer = self._machine.producer({"transactional.id": self.name, "transaction.timeout.ms": COPIER_TIMEOUT_MS})
        asked_at = history.moment()
        try:
            async with consumer, producer:
                history.add(ProducerBegan(asked_at=asked_at, at=history.moment(), transactional_id=self.name, session=session))
                self._polling = Polling(scene, self._machine, consumer, Isolation.READ_COMMITTED)
                await self._subscribe(consumer)
                number = 0
                while not scene.is_done:
                    number += 1
                    try:
                        await self._copy(consumer, producer, session, f"{session}/{number}")
                    except Fenced:
                        raise
                    except ClientError as error:
                        scene.note(session, "has aborted", {"error": error})
                        await self._go_back(consumer)
        except ClientError as error:
            scene.note(session, "begins anew", {"error": error})
            scene.count("copiers begun anew")
            await back_off(self._machine.rng)

    async def _go_back(self, consumer: Consumer) -> None:
        """To what is committed; where nothing is, to the beginning."""
        assert self._polling is not None
        committed = await consumer.committed()
        for partition in consumer.assignment:
            consumer.seek(partition, committed.get(partition, 0))
        self._polling.forget(consumer.assignment)

    async def _copy(self, consumer: Consumer, producer: Producer, session: str, transaction: str) -> None:
        scene, rng, history = self._scene, self._machine.rng, self._scene.transactions
        assert self._polling is not None
        before = consumer.positions()
        history.add(TransactionBegan(at=history.moment(), transaction=transaction, session=session))
        records = await self._polling.poll(0.3, transaction=transaction)
        offsets = consumer.positions()
        if not records and offsets == before:
            return
        async with producer.transaction():
            for number, record in enumerate(records):
                value = f"{transaction}/{number}{COPY_OF}{(record.value or b'').decode()}"
                sent = Sent(at=history.moment(), transaction=transaction, topic=self._target, partition=record.partition, value=value)
                history.add(sent)
                delivery = producer.send(self._target, value, partition=record.partition)
                delivery.when_done(partial(acknowledge, scene, value, delivery))
            if not scene.is_over and rng.random() < 0.05:
                scene.count("copiers stalled")
                await asyncio.sleep(rng.randint(1_000, STALL_MS_MAX) / 1_000)
            commits = [
                OffsetSent(
                    at=history.moment(),
                    commit=f"{transaction}/{partition}",
                    transaction=transaction,
                    group=self._group,
                    topic=partition.topic,
                    partition=partition.partition,
                    offset=offset,
                )
                for partition, offset in offsets.items()
            ]
            for commit in commits:
                history.add(commit)
            await producer.send_offsets_to_transaction(offsets, consumer.membership)
            for commit in commits:
                history.add(OffsetAcknowledged(at=history.moment(), commit=commit.commit))
            history.add(EndAsked(at=history.moment(), transaction=transaction, is_commit=True))
        history.add(EndAcknowledged(at=history.moment(), transaction=transaction, is_commit=True))
        scene.count("copies", len(records))
