"""Gives the segments of a copied replica the times at which the other replicas wrote their records.

Retention keeps a segment for `retention.ms` after its last write (`storage.log.retention`). A new replica writes old records again, so a
partition whose replicas are all replaced within each retention period would never expire. A broker therefore looks for segments that it has
written well after their newest timestamp. They hold either a backfill or a copy, and only for a copy does another replica report an earlier
time. A replica's segment can end later than ours, so its time is never too early.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import batched
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.broker.logs.peer_queries import KEYS_PER_REQUEST_MAX, NoReport, key_of, parse_key, query_keys
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.storage.log.log import Log
from odradek.storage.segment.segment import Segment

log = logging.getLogger(__name__)

KEY_PREFIX: Final = "odradek.write.time."
CHECK_INTERVAL_S: Final = 10.0
# A segment that was written within this time of its newest timestamp needs no query.
LATE_MS_MIN: Final = 60_000
PARTITIONS_PER_TURN: Final = 64


@dataclass(slots=True, kw_only=True)
class _LateSegment:
    partition: Partition
    held: Log
    segment: Segment
    size: int
    end_offset: int
    written_ms: int
    peers: Sequence[int]
    is_reported: bool = False

    @property
    def key(self) -> str:
        return key_of(KEY_PREFIX, self.partition.topic_id, self.partition.index, self.end_offset - 1)


@final
class WriteTimes:
    """Adopts the write times for the logs of one broker."""

    def __init__(self, node_id: int, partitions: PartitionRegistry, brokers: BrokerPeers) -> None:
        self._node_id = node_id
        self._partitions = partitions
        self._brokers = brokers
        # The segments that end at or below these offsets have their final times.
        self._settled_offsets: dict[Log, int] = {}

    async def run(self) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            await self.check()

    async def check(self) -> None:
        known, self._settled_offsets = self._settled_offsets, {}
        late: list[_LateSegment] = []
        for partitions in batched(list(self._partitions), PARTITIONS_PER_TURN, strict=False):
            for partition in filter(_expires_with_peers, partitions):
                held = partition.log
                self._settled_offsets[held] = min(known.get(held, 0), held.log_end_offset)
                # The disk's owner reports a failure.
                with suppress(OSError):
                    late.extend(self._late_segments(partition))
            await asyncio.sleep(0)
        for chunk in batched(late, KEYS_PER_REQUEST_MAX, strict=False):
            await asyncio.gather(*(self._query(peer, chunk) for peer in sorted({peer for found in chunk for peer in found.peers})))
        unreported = {found.held for found in late if not found.is_reported}
        for found in late:
            if found.held not in unreported:
                self._settled_offsets[found.held] = found.end_offset

    def _late_segments(self, partition: Partition) -> Iterator[_LateSegment]:
        held = partition.log
        assert partition.registration is not None
        settled_offset = self._settled_offsets[held]
        if settled_offset == held.log_end_offset:
            return
        peers = [replica for replica in partition.registration.isr if replica != self._node_id]
        has_late = False
        for segment in held.segments.between(settled_offset, held.log_end_offset):
            end_offset = held.segments.end_offset_of(segment, held.log_end_offset)
            # This process has not written a resting segment.
            written_ms = None if segment.is_resting or not segment.size else segment.modified_ms()
            if written_ms is not None and written_ms - segment.max_timestamp().timestamp >= LATE_MS_MIN:
                has_late = True
                yield _LateSegment(
                    partition=partition,
                    held=held,
                    segment=segment,
                    size=segment.size,
                    end_offset=end_offset,
                    written_ms=written_ms,
                    peers=peers,
                    is_reported=not peers,
                )
            elif not has_late:
                self._settled_offsets[held] = end_offset

    async def _query(self, peer: int, late: Sequence[_LateSegment]) -> None:
        hosted = {found.key: found for found in late if peer in found.peers}
        values = await query_keys(self._brokers, peer, list(hosted))
        if values is NoReport.UNAVAILABLE:
            return
        for key, found in hosted.items():
            found.is_reported = True
            value = "" if isinstance(values, NoReport) else values.get(key, "")
            if value.isdecimal() and int(value) <= found.written_ms - LATE_MS_MIN:
                _adopt(found, int(value))


def _expires_with_peers(partition: Partition) -> bool:
    """A topic without a retention can get one later, so only the cleanup policy counts."""
    registration, held = partition.registration, partition.log
    has_peers = registration is not None and len(registration.replicas) > 1
    return has_peers and held.configuration.is_deleted_by_retention and not held.is_offline


def _adopt(found: _LateSegment, written_ms: int) -> None:
    held, segment = found.held, found.segment
    is_part_of_log = found.partition.log is held and not held.is_offline and held.segments.floor(segment.base_offset) is segment
    if not is_part_of_log or segment.size != found.size:
        return
    # A staged batch can be in the file already.
    if held.segments.end_offset_of(segment, int(held.tail.staged_end_offset)) != found.end_offset:
        return
    try:
        segment.set_modified_ms(written_ms)
    except OSError as error:
        log.warning("cannot set a copied segment's time, so it expires later", extra={"path": segment.log.path, "reason": error.strerror})
        return
    found.written_ms = written_ms


def write_time_values(keys: Sequence[str], partitions: PartitionRegistry) -> dict[str, str]:
    """The response to a query. It omits the offsets that this broker does not have."""
    values = {}
    for key in keys[:KEYS_PER_REQUEST_MAX]:
        parsed = parse_key(KEY_PREFIX, key, 2)
        if parsed is None:
            continue
        topic_id, (index, offset) = parsed
        partition = partitions.by_id(topic_id, index)
        if partition is None or partition.log.is_offline or offset >= partition.log.high_watermark:
            continue
        segment = partition.log.segments.floor(offset)
        if segment is not None:
            with suppress(OSError):
                values[key] = str(segment.modified_ms())
    return values
