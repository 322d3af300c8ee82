"""Copies records, each exactly once.

Everything that belongs to some records is in one transaction of the target: their copies, how far the source has been read, and which
offsets belong together. So a mirror that was killed, cut off or replaced goes on behind the last record that counts, and consumers in the
target that read only what is committed see neither gaps nor repetitions.
A second mirror of the same flow takes over; the first is `Fenced`.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from types import TracebackType
from typing import Final, Self, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import BufferFull, Producer
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run, runs_of
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.internal_records import place_key, place_value, run_key, run_value
from odradek.mirror.reading import copied_offsets_of, places_of

RECORDS_MAX: Final = 10_000
# A transaction costs as much as some hundred records, and leaves a run of offsets behind: few records wait for others.
TRANSACTION_INTERVAL_MS: Final = 100
_RECORD_BYTES_MAX: Final = str(20 << 20)


@final
class Copying:
    """`async with` it; `step` copies what has come."""

    def __init__(self, flow: Flow) -> None:
        self.offsets: defaultdict[TopicPartition, CopiedOffsets] = defaultdict(CopiedOffsets)
        self._flow = flow
        self._pairs: dict[TopicPartition, tuple[int, int]] = {}
        self._places: dict[TopicPartition, int] = {}
        self._next_s = 0.0

    async def __aenter__(self) -> Self:
        """Take over the flow, and find out how far it has come.

        Raises:
            ClientError: one of the clusters cannot be reached, or refuses.
        """
        flow = self._flow
        writing = {
            "client.id": "odradek-mirror",
            "compression.type": "lz4",
            "linger.ms": "5",
            "max.request.size": _RECORD_BYTES_MAX,
            "transactional.id": f"odradek-mirror-{flow}",
        }
        reading = {"client.id": "odradek-mirror", "isolation.level": "read_committed", "allow.auto.create.topics": "false"}
        self._producer = Producer(settings=flow.target.producer(writing))
        self._consumer = Consumer(settings=flow.source.consumer(reading) | {"auto.offset.reset": "earliest", "enable.auto.commit": "false"})
        await self._producer.start()
        try:
            # Only now, when no transaction of a predecessor is open any more.
            self._places = await places_of(flow)
            self.offsets.update(await copied_offsets_of(flow))
            await self._consumer.start()
        except BaseException as error:
            await self._producer.__aexit__(type(error), error, None)
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            await self._consumer.close()
        finally:
            await self._producer.__aexit__(kind, error, trace)

    async def use(self, partitions: Collection[TopicPartition]) -> None:
        """Copy these partitions from now on, each from where it was left."""
        new = set(partitions) - self._consumer.assignment
        await self._consumer.assign(partitions)
        for partition in new:
            if partition in self._places:
                self._consumer.seek(partition, self._places[partition])

    def lag(self) -> Mapping[TopicPartition, int]:
        """How many offsets each partition is behind its source, as far as is known."""
        return self._consumer.lag()

    async def step(self, timeout_s: float) -> Sequence[ConsumerRecord]:
        """Copy the next records, if some come in time; those that were copied.

        Raises:
            Fenced: another mirror copies this flow now.
            ClientError: they were not copied. Begin anew with another `Copying`, which knows how far this one came.
        """
        records = await self._consumer.get_many(RECORDS_MAX, timeout_s=timeout_s)
        if not records:
            return records
        await asyncio.sleep(max(self._next_s - asyncio.get_running_loop().time(), 0))
        async with self._producer.transaction():
            await self._write(records)
        self._next_s = asyncio.get_running_loop().time() + TRANSACTION_INTERVAL_MS / 1_000
        return records

    def last_pairs(self) -> list[tuple[TopicPartition, int, int]]:
        """The offsets in source and copy of the last record in each partition, since the last time that this was asked."""
        pairs, self._pairs = self._pairs, {}
        return [(partition, *offsets) for partition, offsets in pairs.items()]

    async def _write(self, records: Sequence[ConsumerRecord]) -> None:
        sent: defaultdict[TopicPartition, list[tuple[int, Delivery]]] = defaultdict(list)
        for record in records:
            while True:
                try:
                    delivery = self._copy(record)
                    break
                except BufferFull:
                    await self._producer.room()
            sent[TopicPartition(record.topic, record.partition)].append((record.offset, delivery))
        await self._producer.flush()
        for partition, deliveries in sent.items():
            runs = runs_of((source, delivery.result().offset or 0) for source, delivery in deliveries)
            if partition not in self._places and runs[0].source > 0:
                # Nothing was there before: whoever has read less goes on at the first copy.
                runs.insert(0, Run(0, runs[0].copy, 0))
            self._pairs[partition] = runs[-1].source + runs[-1].length - 1, runs[-1].copy + runs[-1].length - 1
            self._places[partition] = last = deliveries[-1][0] + 1
            self._producer.send(self._flow.places_topic, place_value(last - 1), key=place_key(self._flow.source.alias, partition))
            for dropped in self.offsets[partition].add(runs):
                self._producer.send(self._flow.runs_topic, None, key=run_key(partition, dropped))
            for run in runs:
                self._producer.send(self._flow.runs_topic, run_value(run), key=run_key(partition, run))

    def _copy(self, record: ConsumerRecord) -> Delivery:
        return self._producer.send(
            self._flow.naming.in_target(record.topic),
            record.value,
            key=record.key,
            partition=record.partition,
            headers=record.headers,
            timestamp_ms=record.timestamp_ms if record.timestamp_ms >= 0 else None,
        )
