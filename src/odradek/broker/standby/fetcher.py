"""Fetches partitions that one broker of the primary leads, over one connection and in a fetch session (KIP-227).

The requests are a consumer's, so they return only committed records, include tiered ones, and never affect the primary's ISR. They carry
the log's last epoch as a follower's do, so the primary detects divergence.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.broker.standby.batch_lookup import LOG_ERRORS
from odradek.broker.standby.partition_copy import PartitionCopy
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.primary_client import QUICK_TIMEOUT_S, PrimaryClient
from odradek.net.peer_client import Address
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.records.header import batch_size_at
from odradek.replication.session_epochs import INITIAL_EPOCH, NO_SESSION, next_epoch
from odradek.standby.progress import UNVERIFIED
from odradek.standby.snapshot import PartitionKey

# One request is in flight, so this size divided by the round trip time limits the throughput.
RESPONSE_BYTES_MAX: Final = 16 << 20
# A slow link gets smaller responses, down to this size, so that they arrive within the timeout.
RESPONSE_BYTES_MIN: Final = 256 << 10
# The primary reserves a partition's whole limit for a remote read, however small the segment is, and that space is lost to the other
# partitions. So the limit starts at this size, and is then a multiple of what the partition has last received.
PARTITION_BYTES_MIN: Final = 1 << 20
PARTITION_BYTES_FACTOR: Final = 4
# As for a follower. Each empty response costs the primary a request.
WAIT_MS: Final = 500
TIMEOUT_S: Final = 15.0
# A standby that has caught up sends at most one request in this time, which spares the primary a fetch for every write.
INTERVAL_MS_MIN: Final = 25
BACKLOG_BYTES_MIN: Final = 1 << 20
RETRY_MS: Final = 250
_OUTDATED_LEADER: Final = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
        ErrorCode.KAFKA_STORAGE_ERROR,
    }
)

# A copy, the primary's leader epoch, and the copy's position.
_Sent = tuple[PartitionCopy, int, tuple[int, int]]


@final
class PrimaryFetcher:
    """`on_failure` is called when the primary's leaders may have changed, and `on_backlog` after a large response."""

    def __init__(
        self, parts: StandbyParts, client: PrimaryClient, address: Address, on_failure: Callable[[], None], on_backlog: Callable[[], None]
    ) -> None:
        self._parts = parts
        self._client = client
        self._address = address
        self._on_failure = on_failure
        self._on_backlog = on_backlog
        self._assigned: dict[PartitionKey, tuple[PartitionCopy, int]] = {}
        # What the primary's session has, and the partitions for which that may be out of date.
        self._sent: dict[PartitionKey, _Sent] = {}
        self._changed: dict[PartitionKey, None] = {}
        self._retry_ms: dict[PartitionKey, int] = {}
        self._session_id = NO_SESSION
        self._session_epoch = INITIAL_EPOCH
        self._bytes_max = RESPONSE_BYTES_MAX

    def assign(self, assigned: dict[PartitionKey, tuple[PartitionCopy, int]]) -> None:
        """Fetch these copies, each in the given leader epoch of the primary."""
        self._changed.update(dict.fromkeys([*self._assigned, *assigned]))
        self._assigned = assigned

    def check(self, keys: Iterable[PartitionKey]) -> None:
        """These logs have changed, so the next request may have to name other offsets for them."""
        self._changed.update((key, None) for key in keys if key in self._assigned)

    async def run(self) -> None:
        """Fetch until cancelled."""
        clock = self._parts.clock
        self._session_epoch = INITIAL_EPOCH
        while True:
            started_ms = clock.monotonic_ms()
            request = self._next_request(started_ms)
            size = None if request is None else await self._fetch(request)
            if size is None:
                self._session_epoch = INITIAL_EPOCH
                await asyncio.sleep(RETRY_MS / 1000)
            elif size < BACKLOG_BYTES_MIN:
                await asyncio.sleep(max(0, started_ms + INTERVAL_MS_MIN - clock.monotonic_ms()) / 1000)
            else:
                self._on_backlog()

    def _next_request(self, now_ms: int) -> FetchRequest | None:
        """None if there is nothing to fetch now."""
        for key in [key for key, retry_ms in self._retry_ms.items() if retry_ms <= now_ms]:
            del self._retry_ms[key]
            self._changed[key] = None
        if self._session_epoch == INITIAL_EPOCH:
            self._sent.clear()
            self._changed = dict.fromkeys(self._assigned)
        named, forgotten = [], []
        for key in sorted(self._changed):
            copy, leader_epoch = self._assigned.get(key, (None, 0))
            if copy is not None and copy.partition.log.is_truncating:
                self._retry_ms[key] = now_ms + INTERVAL_MS_MIN
            if copy is None or not copy.is_active or key in self._retry_ms:
                if self._sent.pop(key, None) is not None:
                    forgotten.append(ForgottenTopic(topic_id=key[0], partitions=[key[1]]))
            elif self._sent.get(key) != (copy, leader_epoch, copy.position):
                self._sent[key] = (copy, leader_epoch, copy.position)
                named.append(key)
        self._changed.clear()
        if not self._sent:
            return None
        if self._session_epoch == INITIAL_EPOCH:
            # A full request is read in its order, and the first partitions could fill every response.
            self._parts.rng.shuffle(named)
        topics = [
            FetchTopic(topic_id=topic_id, partitions=[self._fetch_of(key) for key in keys])
            for topic_id, keys in groupby(named, key=lambda key: key[0])
        ]
        return FetchRequest(
            max_wait_ms=WAIT_MS,
            min_bytes=1,
            max_bytes=self._bytes_max,
            session_id=self._session_id,
            session_epoch=self._session_epoch,
            topics=topics,
            forgotten_topics_data=forgotten,
        )

    def _fetch_of(self, key: PartitionKey) -> FetchPartition:
        copy, leader_epoch, (offset, last_epoch) = self._sent[key]
        wanted_bytes = max(PARTITION_BYTES_MIN, PARTITION_BYTES_FACTOR * copy.last_fetched_bytes)
        return FetchPartition(
            partition=key[1],
            current_leader_epoch=leader_epoch,
            fetch_offset=offset,
            last_fetched_epoch=last_epoch,
            partition_max_bytes=min(RESPONSE_BYTES_MAX, wanted_bytes),
        )

    async def _fetch(self, request: FetchRequest) -> int | None:
        """Return the number of record bytes in the response, or None if the request has failed."""
        started_ms = self._parts.clock.monotonic_ms()
        try:
            response = await self._client.request(self._address, request, FetchResponse, TIMEOUT_S)
        except CALL_ERRORS as error:
            if isinstance(error, TimeoutError):
                self._bytes_max = max(RESPONSE_BYTES_MIN, self._bytes_max // 4)
            for copy, _, _ in self._sent.values():
                copy.error = f"the primary's broker at {self._address.host}:{self._address.port} failed: {reason_of(error)}"
            self._on_failure()
            return None
        if response.error_code != ErrorCode.NONE:
            self._session_id = NO_SESSION
            return None
        if self._parts.clock.monotonic_ms() - started_ms < 1000 * TIMEOUT_S / 8:
            self._bytes_max = min(RESPONSE_BYTES_MAX, 2 * self._bytes_max)
        self._session_id = response.session_id
        self._session_epoch = INITIAL_EPOCH if response.session_id == NO_SESSION else next_epoch(self._session_epoch)
        size = 0
        omitted = {(topic.topic_id, fetch.partition): None for topic in request.topics for fetch in topic.partitions}
        for topic in response.responses:
            for result in topic.partitions:
                omitted.pop((topic.topic_id, result.partition_index), None)
                await self._take((topic.topic_id, result.partition_index), result)
                size += len(result.records or b"")
        for key in omitted:
            # A session omits a partition without records or errors. After a truncation, that is the only sign that the logs now match.
            if self._sent[key][0].condition == UNVERIFIED:
                await self._take(key, PartitionData(partition_index=key[1]))
        if response.throttle_time_ms > 0:
            await asyncio.sleep(response.throttle_time_ms / 1000)
        return size

    async def _take(self, key: PartitionKey, result: PartitionData) -> None:
        if key not in self._sent:
            return
        copy, leader_epoch, position = self._sent[key]
        self._changed[key] = None
        if not copy.is_active or copy.position != position:
            return
        copy.error = ""
        if result.records:
            copy.last_fetched_bytes = len(result.records)
        try:
            if copy.partition.log.is_half_cut:
                copy.partition.log.finish_cut(is_waiting=False)
                copy.partition.after_leader_truncation()
            elif result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                await self._find_range(copy, leader_epoch)
            elif result.error_code != ErrorCode.NONE:
                raise RequestRefused(ErrorCode(result.error_code), error_entry(result.error_code).sentence)
            elif result.diverging_epoch.epoch >= 0:
                await copy.diverge(result.diverging_epoch.epoch, result.diverging_epoch.end_offset)
            elif copy.awaits_last_batch and batch_size_at(result.records or b"", 0, len(result.records or b"")) <= 0:
                await self._compare_separately(copy, leader_epoch)
            elif not copy.is_compared:
                await copy.compare(result.records or b"", leader_epoch)
            else:
                copy.append(result.records or b"")
        except (*CALL_ERRORS, *LOG_ERRORS) as error:
            copy.error = reason_of(error)
            self._retry_ms[key] = self._parts.clock.monotonic_ms() + RETRY_MS
            if result.error_code in _OUTDATED_LEADER:
                self._on_failure()
        if len(result.records or b"") >= BACKLOG_BYTES_MIN:
            # The followers fetch while the rest of the response is appended.
            await asyncio.sleep(0)

    async def _compare_separately(self, copy: PartitionCopy, leader_epoch: int) -> None:
        """A response can also lack the batch because other partitions have filled it. One for a single partition cannot."""
        position = copy.position
        fetch = FetchPartition(partition=copy.key[1], current_leader_epoch=leader_epoch, fetch_offset=position[0], partition_max_bytes=1)
        request = FetchRequest(max_wait_ms=0, topics=[FetchTopic(topic_id=copy.key[0], partitions=[fetch])])
        response = await self._client.request(self._address, request, FetchResponse, TIMEOUT_S)
        results = [result for topic in response.responses for result in topic.partitions if result.error_code == ErrorCode.NONE]
        if not results or results[0].high_watermark <= position[0]:
            raise RequestRefused(ErrorCode.OFFSET_NOT_AVAILABLE, "The primary has not returned its last batch for a comparison yet.")
        if copy.is_active and copy.position == position:
            await copy.compare(results[0].records or b"", leader_epoch)

    async def _find_range(self, copy: PartitionCopy, leader_epoch: int) -> None:
        """Continue at the primary's log start offset, or truncate a log that has no epoch and is longer than the primary's."""
        position = copy.position
        start_offset = await self._list_offset(copy, leader_epoch, EARLIEST_TIMESTAMP)
        if copy.is_active and copy.position == position and position[0] < start_offset:
            await copy.skip_to(start_offset)
            return
        end_offset = await self._list_offset(copy, leader_epoch, LATEST_TIMESTAMP)
        if copy.is_active and copy.position == position and position[0] > end_offset:
            await copy.truncate(end_offset)

    async def _list_offset(self, copy: PartitionCopy, leader_epoch: int, timestamp: int) -> int:
        query = ListOffsetsPartition(partition_index=copy.partition.index, current_leader_epoch=leader_epoch, timestamp=timestamp)
        request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=copy.partition.topic, partitions=[query])])
        response = await self._client.request(self._address, request, ListOffsetsResponse, QUICK_TIMEOUT_S)
        found = response.topics[0].partitions[0]
        if found.error_code != ErrorCode.NONE:
            raise RequestRefused(ErrorCode(found.error_code), error_entry(found.error_code).sentence)
        return found.offset
