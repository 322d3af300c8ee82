"""Describes, creates and reads the topics of captured tables. Every method raises ClientError."""

from __future__ import annotations

import asyncio
import logging
import sys
import time
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, ZERO_UUID, TopicPartition, Uuid
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.connect.client_settings import ClientSettings
from odradek.connect.tasks.host import Host
from odradek.connect.tasks.topic_creation import CLEANUP_POLICY, COMPACT, TopicCreation
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

TIMEOUT_S: Final = 30.0
RECORDS_MAX: Final = 2_000
_RETRY_S: Final = 0.05
_MESSAGE_BYTES_MAX: Final = "max.message.bytes"
_SEGMENT_MS: Final = "segment.ms"
_READING: Final = {
    "auto.offset.reset": "earliest", "enable.auto.commit": "false", "isolation.level": "read_committed",
    "fetch.max.bytes": str(4 << 20), "fetch.min.bytes": "1", "allow.auto.create.topics": "false",
}  # fmt: skip

Offsets = Mapping[TopicPartition, int]


class TopicInfo(NamedTuple):
    """`version` changes when the topic is recreated, gains partitions or loses its oldest records."""

    partitions: list[TopicPartition]
    policy: str
    version: str
    message_bytes_max: int = sys.maxsize
    topic_id: Uuid = ZERO_UUID


@final
class Topics:
    """It connects on first use."""

    def __init__(self, client: ClientSettings, creation: TopicCreation, host: Host) -> None:
        self._client, self._creation, self._host = client, creation, host
        self._connected: Admin | None = None
        # The catalog and the barriers, whose partition counts are fixed.
        self._fixed: dict[str, TopicInfo] = {}

    async def admin(self) -> Admin:
        if self._connected is None:
            self._connected = await Admin(settings=self._client.admin()).start()
        return self._connected

    async def close(self) -> None:
        if self._connected is not None:
            await self._connected.close()

    async def describe(self, names: Collection[str]) -> dict[str, TopicInfo]:
        """Those that exist."""
        admin = await self.admin()
        described = (await admin.describe_topics(names)).topics if names else {}
        found = {name: one for name, one in described.items() if one.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        if not found:
            return {}
        settings = (await admin.topic_settings(list(found), [CLEANUP_POLICY, _MESSAGE_BYTES_MAX])).all()
        partitions = {name: [TopicPartition(name, index) for index in sorted(one.partitions)] for name, one in found.items()}
        every = [one for several in partitions.values() for one in several]
        starts = (await admin.offsets_at(every, EARLIEST_TIMESTAMP, timeout_s=TIMEOUT_S)).all()
        versions = {name: f"{found[name].topic_id.hex()} {len(own)} {sum(starts[one] for one in own)}" for name, own in partitions.items()}
        return {
            name: TopicInfo(
                own, settings[name][CLEANUP_POLICY].value or "", versions[name], _bytes_max(settings[name]), found[name].topic_id
            )
            for name, own in partitions.items()
        }

    async def ends(self, *topics: TopicInfo) -> Offsets:
        return await (await self.admin()).log_end_offsets([partition for topic in topics for partition in topic.partitions])

    async def create(self, name: str, *, is_compacted: bool, partitions: int | None = None) -> TopicInfo:
        """Also raises AccessDenied and SettingError."""
        await self._host.authorize(AclOperation.WRITE, name)
        await self._creation.create(name, is_compacted=is_compacted, partitions=partitions)
        end_s = time.monotonic() + TIMEOUT_S
        while (found := (await self.describe([name])).get(name)) is None:
            if time.monotonic() > end_s:
                raise OperationTimedOut(f"the new topic {name} has not appeared within {TIMEOUT_S:g} s")
            await asyncio.sleep(_RETRY_S)
        if partitions is not None:
            self._fixed[name] = found
        return found

    async def recreate(self, of_tables: Mapping[str, TopicInfo]) -> None:
        """Create the deleted ones of these topics and of the source's own, with their partitions and compaction. Raises like `create`."""
        earlier = {**of_tables, **self._fixed}
        if not earlier:
            return
        described = (await (await self.admin()).describe_topics(earlier)).topics
        for name, info in earlier.items():
            if described[name].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                log.warning("a source creates its deleted topic again", extra={"topic": name})
                await self._host.authorize(AclOperation.WRITE, name)
                await self._creation.create(name, is_compacted=info.policy == COMPACT, partitions=len(info.partitions))

    async def compact(self, name: str) -> str:
        """Replace retention with compaction. Returns why that is not possible, if so."""
        problem = await self._alter(name, {CLEANUP_POLICY: COMPACT})
        return problem and f"the topic needs {CLEANUP_POLICY}={COMPACT}, but {problem}"

    async def limit_segments(self, name: str, segment_ms: int) -> None:
        """Lower `segment.ms` if that is permitted."""
        admin = await self.admin()
        current = (await admin.topic_settings([name], [_SEGMENT_MS])).single().get(_SEGMENT_MS)
        if current is None or not current.value or int(current.value) <= segment_ms:
            return
        problem = await self._alter(name, {_SEGMENT_MS: str(segment_ms)})
        if problem:
            log.info(
                "a catalog topic is compacted rarely, because its segment.ms cannot be lowered", extra={"topic": name, "reason": problem}
            )

    async def _alter(self, name: str, settings: Mapping[str, str]) -> str:
        problem = await self._host.topic_problem(AclOperation.ALTER_CONFIGS, name)
        try:
            if not problem:
                (await (await self.admin()).alter_topic_settings([name], settings)).all()
        except BrokerError as error:
            problem = str(error)
        return problem

    @asynccontextmanager
    async def reader(self, starts: Offsets) -> AsyncIterator[Consumer]:
        """A consumer of committed records, without a group."""
        settings = {name: text for name, text in self._client.consumer({}).items() if not name.startswith("group.")}
        async with Consumer(settings=settings | _READING) as consumer:
            await consumer.assign(starts)
            for partition, offset in starts.items():
                if offset:
                    consumer.seek(partition, offset)
            yield consumer


def _bytes_max(settings: Mapping[str, Any]) -> int:
    """Not every broker reports the setting."""
    entry = settings.get(_MESSAGE_BYTES_MAX)
    return int(entry.value) if entry is not None and entry.value else sys.maxsize


async def next_records(consumer: Consumer, ends: Offsets) -> list[ConsumerRecord]:
    """Empty once the consumer has reached these offsets. The last records can be past them."""
    end_s = time.monotonic() + TIMEOUT_S
    await asyncio.sleep(0)  # buffered records would otherwise keep the task's polls from running
    while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
        if records := await consumer.get_many(RECORDS_MAX, timeout_s=_RETRY_S):
            return records
        if time.monotonic() > end_s:
            raise OperationTimedOut(f"the topic has returned no records for {TIMEOUT_S:g} s; it may have an open transaction")
    return []
