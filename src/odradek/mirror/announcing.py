"""Writes offset syncs, checkpoints and heartbeats to MirrorMaker 2's topics.

Replication does not depend on them, and later records supersede earlier ones. Records that cannot be written are therefore dropped, with
one warning.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from types import TracebackType
from typing import Final, Self, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import BufferFull, Producer
from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.internal_records import heartbeat, offset_sync
from odradek.mirror.core.topic_names import HEARTBEATS
from odradek.mirror.topic_keeping import ready_internal

log = logging.getLogger("odradek.mirror")

Record = tuple[bytes, bytes]
_SETTINGS: Final = {"client.id": "odradek-mirror", "linger.ms": "20", "delivery.timeout.ms": "30000", "max.block.ms": "10000"}


@final
class _Topics:
    """A producer for the internal topics of one cluster."""

    def __init__(self, cluster: MirroredCluster, flow: Flow) -> None:
        self._flow = flow
        self._alias = cluster.alias
        self._producer = Producer(settings=cluster.producer(_SETTINGS), on_failure=log_failure)
        self._topics: set[str] = set()
        self._deliveries: list[Delivery] = []
        self._is_told = False

    async def start(self, admin: AdminClient, topics: Collection[str]) -> None:
        await self._producer.start()
        try:
            await ready_internal(admin, topics)
            self._topics.update(topics)
        except ClientError as error:
            self._tell(error)

    async def end(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._producer.__aexit__(kind, error, trace)

    def send(self, topic: str, records: Iterable[Record]) -> bool:
        """Returns whether the producer accepted the records."""
        waiting = []
        for delivery in self._deliveries:
            if not delivery.is_done:
                waiting.append(delivery)
            elif delivery.error is not None:
                self._tell(delivery.error)
        self._deliveries = waiting
        if topic not in self._topics:
            return False
        try:
            self._deliveries += [self._producer.send(topic, value, key=key, partition=0) for key, value in records]
        except BufferFull:
            return False
        return True

    def _tell(self, error: ClientError) -> None:
        if not self._is_told:
            self._is_told = True
            extra = {"flow": str(self._flow), "cluster": self._alias, "reason": str(error)}
            log.warning(
                "cannot write offset syncs, checkpoints or heartbeats",
                extra={**extra, "help": "check the mirror's Write ACLs in that cluster; replication continues"},
            )


@final
class Announcing:
    """Use it as an async context manager."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient) -> None:
        self._flow = flow
        self._source = _Topics(flow.source, flow)
        self._target = _Topics(flow.target, flow)
        self._syncs = self._source if flow.syncs_in_source else self._target
        self._admins = source, target

    async def __aenter__(self) -> Self:
        flow = self._flow
        heartbeats = {HEARTBEATS} if flow.heartbeat_interval_ms else set()
        syncs = {flow.offset_syncs_topic} if flow.emits_syncs else set()
        checkpoints = {flow.checkpoints_topic} if flow.checkpoint_interval_ms else set()
        source, target = self._admins
        await self._source.start(source, heartbeats | (syncs if flow.syncs_in_source else set()))
        await self._target.start(target, heartbeats | checkpoints | (set() if flow.syncs_in_source else syncs))
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            await self._source.end(kind, error, trace)
        finally:
            await self._target.end(kind, error, trace)

    def to_target(self, topic: str, records: Iterable[Record]) -> bool:
        """Returns whether the producer accepted the records."""
        return self._target.send(topic, records)

    def offset_syncs(self, pairs: Iterable[tuple[TopicPartition, int, int]]) -> None:
        """Send pairs of corresponding source and target offsets."""
        self._syncs.send(self._flow.offset_syncs_topic, [offset_sync(*pair) for pair in pairs])

    def heartbeat(self, now_ms: int) -> None:
        """Send a heartbeat to both clusters, which shows that they are writable and that this mirror connects them."""
        source, target = self._flow.source.alias, self._flow.target.alias
        self._target.send(HEARTBEATS, [heartbeat(source, target, now_ms)])
        self._source.send(HEARTBEATS, [heartbeat(target, source, now_ms)])
