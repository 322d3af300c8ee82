"""Reads the replicas of one partition side by side while it is in use. `core.replica_differences` compares the records."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.replica_calls import ListReplicaEnds, Replica
from odradek.client.admin.core.replica_differences import Differences, Pages, RecordComparison
from odradek.client.admin.core.replica_pages import ReadReplicas
from odradek.client.admin.requesting import Asking
from odradek.client.errors import BrokerError, ClientError

# A follower learns of a new high watermark or log start offset with its next fetch.
POLL_S: Final = 0.2
POLLS_MAX: Final = 25
# How often the comparison reads what was written meanwhile, before it reports the keys that still differ.
CATCH_UPS_MAX: Final = 3
SETTING_NAMES: Final = ("cleanup.policy", "retention.ms", "retention.bytes", "remote.storage.enable")

# Receives the offset up to which the replicas have been read, and the end offset.
OnProgress = Callable[[int, int], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class ComparedReplicas:
    """The replicas were compared from `first_offset` to before `end_offset`. `start_offsets` has each broker's log start offset."""

    first_offset: int
    end_offset: int
    start_offsets: Mapping[int, int]
    differences: Differences


@final
class ReplicaComparison:
    """One comparison. `settings` are those of the topic."""

    def __init__(
        self,
        questions: Asking,
        partition: TopicPartition,
        broker_ids: Sequence[int],
        settings: Mapping[str, str | None],
        on_progress: OnProgress | None,
    ) -> None:
        self._questions = questions
        self._replicas = [Replica(partition, broker_id) for broker_id in broker_ids]
        self._on_progress = on_progress
        policy = settings.get("cleanup.policy") or ""
        limits = [int(settings.get(name) or -1) for name in ("retention.ms", "retention.bytes")]
        self._is_compacted = "compact" in policy
        self._has_retention = "delete" in policy and max(limits) >= 0
        # All replicas share the remote store, so only their local logs can differ.
        is_tiered = (settings.get("remote.storage.enable") or "").lower() == "true"
        self._first_timestamp = EARLIEST_LOCAL_TIMESTAMP if is_tiered else EARLIEST_TIMESTAMP
        self._differences = Differences()
        self._first_offset = 0

    async def run(self) -> ComparedReplicas:
        """Raises ClientError or CorruptRecords if a replica cannot be read."""
        start_offsets = await self._compare_starts()
        self._first_offset = max((await self._offsets(self._first_timestamp)).values())
        end_offset, is_hiding = await self._compare_ends()
        records = RecordComparison(self._differences, is_compacted=self._is_compacted)
        await self._scan(0, end_offset, records.first_pass)
        # The records that superseded these keys may be the hidden ones.
        if records.needs_second_pass and not is_hiding:
            await self._scan(0, end_offset, records.second_pass)
            await self._catch_up(end_offset, records)
            records.finish([replica.broker_id for replica in self._replicas], self._first_offset)
        first_offset = min(self._first_offset, end_offset)
        return ComparedReplicas(
            first_offset=first_offset, end_offset=end_offset, start_offsets=start_offsets, differences=self._differences
        )

    async def _compare_starts(self) -> dict[int, int]:
        """With retention, each replica deletes its own segments on its own schedule, so their starts may differ."""
        offsets = await self._offsets(EARLIEST_TIMESTAMP)
        highest = max(offsets.values())
        for _ in range(POLLS_MAX):
            if self._has_retention or min(offsets.values()) >= highest:
                return offsets
            await asyncio.sleep(POLL_S)
            offsets = await self._offsets(EARLIEST_TIMESTAMP)
        self._differences.add("log start offset", {broker: str(offset) for broker, offset in offsets.items()})
        return offsets

    async def _compare_ends(self) -> tuple[int, bool]:
        """Return the offset up to which all replicas can be read, and whether a replica that lacks a marker hides the later records."""
        pages = await self._read(0)
        stable_offset = max(page.last_stable_offset for page in pages.values())
        high_watermark = max(page.high_watermark for page in pages.values())
        for _ in range(POLLS_MAX):
            common_offset = min(page.last_stable_offset for page in pages.values())
            if common_offset >= stable_offset:
                return stable_offset, False
            if all(page.high_watermark >= high_watermark for page in pages.values()):
                states = dict.fromkeys(pages, "readable")
                for broker, page in pages.items():
                    if page.last_stable_offset < stable_offset:
                        states[broker] = f"hidden by an unfinished transaction at offset {page.last_stable_offset}"
                self._differences.add("committed records", states)
                return common_offset, True
            await asyncio.sleep(POLL_S)
            pages = await self._read(0)
        lagging = min(pages, key=lambda broker: pages[broker].high_watermark)
        raise ClientError(f"broker {lagging} has not reached the high watermark {high_watermark}")

    async def _catch_up(self, offset: int, records: RecordComparison) -> None:
        for _ in range(CATCH_UPS_MAX):
            pages = await self._read(offset)
            end_offset = max(page.last_stable_offset for page in pages.values())
            if end_offset <= offset:
                return
            await self._scan(offset, end_offset, records.drop_rewritten)
            offset = end_offset

    async def _scan(self, offset: int, end_offset: int, take: Callable[[Pages, int, int], None]) -> None:
        """Pass consecutive ranges to `take`. Each ends where the shortest page does."""
        polls_count = 0
        while max(offset, self._first_offset) < end_offset:
            pages = await self._read(offset)
            offset = max(offset, self._first_offset)
            # A page is empty if the replica has compacted everything up to its last stable offset.
            page_ends = {broker: page.end_offset() or page.last_stable_offset for broker, page in pages.items()}
            range_end = min(end_offset, *page_ends.values())
            if range_end > offset:
                take(pages, offset, range_end)
                offset, polls_count = range_end, 0
            elif polls_count < POLLS_MAX:
                polls_count += 1
                await asyncio.sleep(POLL_S)
            else:
                raise ClientError(f"broker {min(page_ends, key=page_ends.__getitem__)} returns no records from offset {offset} on")
            if self._on_progress is not None:
                self._on_progress(offset, end_offset)

    async def _read(self, offset: int) -> Pages:
        """Read from `offset`, or from `_first_offset` if that is higher. It advances when retention overtakes the comparison."""
        while True:
            offset = max(offset, self._first_offset)
            try:
                pages = (await self._questions.each(ReadReplicas(offset), self._replicas)).all()
            except BrokerError as error:
                if error.code != ErrorCode.OFFSET_OUT_OF_RANGE:
                    raise
                self._first_offset = max((await self._offsets(self._first_timestamp)).values())
                if self._first_offset <= offset:
                    raise
            else:
                return {replica.broker_id: pages[replica] for replica in self._replicas}

    async def _offsets(self, timestamp: int) -> dict[int, int]:
        offsets = (await self._questions.each(ListReplicaEnds(timestamp), self._replicas)).all()
        return {replica.broker_id: offsets[replica] for replica in self._replicas}
