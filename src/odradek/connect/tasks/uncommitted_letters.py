"""Finds the DLQ records whose originals are not committed yet, so that a redelivery does not write them again.

Each DLQ record has a header that identifies its original. Before a partition's first one, the task stores the DLQ's end offsets in the
worker's offset store, and it deletes that entry when it commits past the last one. So only an interrupted task leaves an entry, and the
next task reads the DLQ from there. If any of that fails, the record is written anyway.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from hashlib import blake2b
from typing import Final, NamedTuple, final

from odradek.base.identifiers import LATEST_TIMESTAMP, ZERO_UUID, TopicPartition, Uuid
from odradek.client import Admin, ClientError, ConsumerRecord
from odradek.client.consumer.consumer import Consumer
from odradek.client.processing.core.dead_letter import HEADER_PREFIX
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host

log = logging.getLogger("odradek.connect")

ID_HEADER: Final = f"{HEADER_PREFIX}record.id"
_KIND: Final = "uncommitted_letters"
_STEP_S_MAX: Final = 30.0
_POLL_S: Final = 1.0


class LetterId(NamedTuple):
    """`origin` stands for the connector and the partition. `content` differs if a recreated or restored topic reuses the offset."""

    origin: str
    offset: int
    content: str

    def header(self, topic_id: Uuid) -> tuple[str, bytes]:
        """It ends with the id of the original's topic, which only a retry reads."""
        return ID_HEADER, "-".join(map(str, (*self, topic_id.hex()))).encode()


@final
class UncommittedLetters:
    def __init__(self, connector: str, topic: str, client: ClientSettings, host: Host) -> None:
        """`topic` is the DLQ, or empty without one."""
        self._connector, self._topic, self._client, self._host = connector, topic, client, host
        # The task sets it when it has a consumer.
        self.topic_id: Callable[[TopicPartition], Uuid] = lambda _: ZERO_UUID
        # Only the partitions that have an entry.
        self._written: dict[TopicPartition, set[LetterId]] = {}

    def id_of(self, record: ConsumerRecord) -> LetterId:
        content = _digest(repr((record.timestamp_ms, record.key, record.value)))
        return LetterId(self._origin(TopicPartition(record.topic, record.partition)), record.offset, content)

    def is_written(self, partition: TopicPartition, letter_id: LetterId) -> bool:
        return letter_id in self._written.get(partition, ())

    async def before_write(self, partition: TopicPartition) -> None:
        """The DLQ must exist."""
        if partition in self._written:
            return
        self._written[partition] = set()
        async with self._tolerating_failures(), self._reader() as (_, ends):
            starts = json.dumps([ends[dlq_partition] for dlq_partition in sorted(ends)])
            await self._host.store_offsets([(self._key(partition), {"topic": self._topic, "starts": starts})])

    def on_written(self, partition: TopicPartition, letter_id: LetterId) -> None:
        self._written.setdefault(partition, set()).add(letter_id)

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        if not self._topic:
            return
        async with self._tolerating_failures():
            stored = entries((await self._host.owned_offsets()).values(), _KIND)
            for partition in partitions:
                self._written.pop(partition, None)
                if (entry := stored.get(str(partition))) is not None and entry["topic"] == self._topic:
                    self._written[partition] = await self._read(self._origin(partition), json.loads(entry["starts"]))

    async def on_committed(self, offsets: Mapping[TopicPartition, int]) -> None:
        for partition in offsets.keys() & self._written.keys():
            self._written[partition] = {letter_id for letter_id in self._written[partition] if letter_id.offset >= offsets[partition]}
            if not self._written[partition]:
                del self._written[partition]
                async with self._tolerating_failures():
                    await self._host.store_offsets([(self._key(partition), None)])

    async def _read(self, origin: str, starts: list[int]) -> set[LetterId]:
        found = set()
        async with self._reader() as (consumer, ends):
            for partition, start in zip(sorted(ends), starts, strict=False):
                consumer.seek(partition, min(start, ends[partition]))
            while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
                for record in await consumer.get_many(timeout_s=_POLL_S):
                    parts = (dict(record.headers).get(ID_HEADER) or b"").decode("ascii", "replace").split("-")
                    if len(parts) >= len(LetterId._fields) and parts[0] == origin and parts[1].isdecimal():
                        found.add(LetterId(origin, int(parts[1]), parts[2]))
        return found

    @asynccontextmanager
    async def _reader(self) -> AsyncIterator[tuple[Consumer, Mapping[TopicPartition, int]]]:
        """A consumer of the DLQ, and the end offsets. A deleted DLQ has none."""
        settings = self._client.admin_of_producer()
        async with Admin(settings=settings) as admin:
            described = (await admin.describe_topics([self._topic])).topics[self._topic]
        async with Consumer(settings=settings | {"auto.offset.reset": "earliest", "isolation.level": "read_uncommitted"}) as consumer:
            await consumer.assign([TopicPartition(self._topic, index) for index in described.partitions])
            yield consumer, await consumer.offsets_at(LATEST_TIMESTAMP)

    @asynccontextmanager
    async def _tolerating_failures(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(_STEP_S_MAX):
                yield
        except (ClientError, RetriableError, StoreFailed, TimeoutError) as error:
            log.warning(
                "a sink cannot track its DLQ records, so a crash can repeat them",
                extra={
                    "connector": self._connector,
                    "reason": str(error) or "the request timed out",
                    "help": f"the connector's producer needs Read on {self._topic}; a repeat has the same {ID_HEADER} header",
                },
            )

    def _origin(self, partition: TopicPartition) -> str:
        return _digest(f"{self._connector} {partition}")

    def _key(self, partition: TopicPartition) -> Mapping[str, str]:
        return partition_of(_KIND, str(partition))


def _digest(text: str) -> str:
    return blake2b(text.encode(), digest_size=8).hexdigest()
