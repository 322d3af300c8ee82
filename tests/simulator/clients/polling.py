"""Asks a consumer of `odradek.client` for records, and tells the history what came and from where to where that took it."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from tests.simulator.checkers.handed_out import HandedOut
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.transaction_operations import Isolation, Place, Polled
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_scene import ClusterScene


class Polling:
    """One consumer, for as long as it lives. Of a partition that was only just assigned it does not know where it goes on."""

    def __init__(
        self, scene: ClusterScene, machine: Machine, consumer: Consumer, isolation: Isolation, handed_out: HandedOut | None = None
    ) -> None:
        self._scene = scene
        self._machine = machine
        self._name = machine.name
        self._consumer = consumer
        self._isolation = isolation
        self._handed_out = handed_out
        self._positions: dict[Place, int] = {}

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        """They are read from another place now, or by others."""
        for partition in partitions:
            self._positions.pop(partition, None)

    async def poll(self, timeout_s: float, *, transaction: str | None = None) -> list[ConsumerRecord]:
        """The next records, if some come.

        Raises:
            BrokenPromise: the consumer went back without having been asked to.
            ClientError: as `Consumer.get_many`.
        """
        asked_at = self._scene.transactions.moment()
        self._machine.asked_ms = self._scene.now_ms
        records = await self._consumer.get_many(timeout_s=timeout_s)
        given: dict[Place, list[ConsumerRecord]] = {}
        for record in records:
            given.setdefault((record.topic, record.partition), []).append(record)
        for partition, position in sorted(self._consumer.positions().items()):
            place = partition.topic, partition.partition
            self._note(place, position, given.pop(place, []), asked_at, transaction)
        if given:
            raise BrokenPromise("reads its own", f"{self._name} was given records of {sorted(given)}, which it does not have")
        self._scene.count("read", len(records))
        return records

    def _note(self, place: Place, position: int, records: Sequence[ConsumerRecord], asked_at: int, transaction: str | None) -> None:
        known = self._positions.get(place)
        self._positions[place] = position
        first = records[0].offset if records else position
        begin = first if known is None else known
        if not begin <= first <= position:
            raise BrokenPromise("goes forward", f"{self._name} was at {begin} of {place[0]}-{place[1]}, and goes on at {first}")
        if self._handed_out is not None and (known is None or position > begin):
            offsets = [record.offset for record in records]
            self._handed_out.add(self._name, place, first if known is None else None, offsets, position)
        if position == begin:
            return
        self._scene.note(self._name, f"reads {place[0]}-{place[1]} from {begin}", {"to": position, "records": len(records)})
        self._scene.transactions.add(
            Polled(
                asked_at=asked_at,
                at=self._scene.transactions.moment(),
                reader=self._name,
                isolation=self._isolation,
                topic=place[0],
                partition=place[1],
                position=begin,
                next_position=position,
                records=tuple((record.offset, (record.value or b"").decode()) for record in records),
                transaction=transaction,
            )
        )


class AssignedReader:
    """Reads all partitions without a group, and goes back to what it has read before now and then."""

    def __init__(self, scene: ClusterScene, name: str, isolation: Isolation) -> None:
        self._scene = scene
        self._name = name
        self._isolation = isolation
        self._machine = Machine(scene, name)

    async def run(self) -> None:
        while not self._scene.is_over:
            await self._machine.run(self._live())

    async def _live(self) -> None:
        scene, rng = self._scene, self._machine.rng
        consumer = self._machine.consumer({"isolation.level": str(self._isolation), "auto.offset.reset": "earliest"})
        async with consumer:
            polling = Polling(scene, self._machine, consumer, self._isolation)
            assigned: list[TopicPartition] = []
            for _ in range(rng.randint(20, 200)):
                places = [TopicPartition(topic.name, index) for topic in scene.growing.values() for index in range(topic.partitions_count)]
                if places != assigned:
                    assigned = places
                    await consumer.assign(places)
                await polling.poll(rng.choice((0.05, 0.5)))
                if rng.random() < 0.05 and (known := consumer.positions()):
                    partition = rng.choice(sorted(known))
                    consumer.seek(partition, rng.randint(0, known[partition]))
                    polling.forget([partition])
                await asyncio.sleep(rng.choice((0, 0, 0.02, 0.3)))
                if scene.is_over:
                    return
