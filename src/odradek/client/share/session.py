"""A share session with one broker: it fetches records, sends their acknowledgements and renews their locks (KIP-932).

A session has one request in flight. Acknowledgements travel with the next fetch if there is one, so they can wait up to
`fetch.max.wait.ms` for an earlier fetch to return. When a session ends for any reason, the broker releases its records.

The sessions of a consumer take turns to fetch (`core.fetch_turns`). Records that the application has not received are released as unseen
before the session is closed, which Odradek's brokers do not count as a delivery.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, TypeVar, final

from odradek.base.dependency_errors import dependency_failure
from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import Uuid
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.connection.core.failover import Route
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import BrokerError, ClientError, ConnectionLost
from odradek.client.runtime.signals import Signal, first_of
from odradek.client.serialization import UnreadableRecord
from odradek.client.share.core.acquired import read_acquired
from odradek.client.share.core.batch_cache import BatchCache
from odradek.client.share.core.fetch_turns import TURN_WAIT_MS, FetchTurn, next_turn
from odradek.client.share.core.locks import (
    GAP,
    NEVER,
    Acknowledgement,
    AcknowledgeType,
    Lock,
    Locks,
    SharePartition,
    as_batches,
    by_partition,
)
from odradek.client.share.inbox import Inbox
from odradek.client.share.record import ShareRecord
from odradek.config.client import consumer_settings as setting
from odradek.config.client.common_settings import REQUEST_TIMEOUT_MS
from odradek.config.client.share_consumer_settings import MAX_POLL_INTERVAL_MS, SHARE_ACQUIRE_MODE
from odradek.config.settings import Settings
from odradek.protocol.message import Message
from odradek.protocol.messages import share_acknowledge, share_fetch

Response = TypeVar("Response", share_fetch.ShareFetchResponse, share_acknowledge.ShareAcknowledgeResponse)

INITIAL_EPOCH: Final = 0
FINAL_EPOCH: Final = -1
EPOCH_MAX: Final = (1 << 31) - 1
# The version of both APIs that has lock renewal and record limits (Kafka 4.2).
VERSION_MIN: Final = 2
# How long an acknowledgement waits for other acknowledgements or for a fetch.
LINGER_S: Final = 0.005
IDLE_S_MAX: Final = 60.0
# The pause after a deserializer has found a dependency unavailable.
DEPENDENCY_PAUSE_S: Final = 1.0
# How often a session that waits for its turn checks again, in case the chosen session has to send acknowledgements first.
TURN_CHECK_S: Final = 0.02


@final
class ShareSession:
    """The consumer runs `run` as a task, and sets `partitions` to the assigned partitions that this broker leads.

    `sessions` has all sessions of the consumer, including this one.
    """

    def __init__(
        self,
        node_id: int,
        member_id: str,
        pool: NodePool,
        inbox: Inbox,
        settings: Settings,
        sessions: Collection[ShareSession],
        refresh_metadata: Callable[[], None],
    ) -> None:
        self._node_id = node_id
        self._member_id = member_id
        self._pool = pool
        self._inbox = inbox
        self._settings = settings
        self._refresh_metadata = refresh_metadata
        self._clock = asyncio.get_running_loop().time
        self._epoch = INITIAL_EPOCH
        # The partitions of the broker's session.
        self._in_session: frozenset[SharePartition] = frozenset()
        self._acknowledge_at_s = NEVER
        self._fetch_at_s = 0.0
        self._failures_count = 0
        self._is_closing = False
        self._is_requesting = False
        # Whether the broker has confirmed Odradek's extensions of ShareFetch.
        self._has_extensions = False
        self._cache = BatchCache()
        self._sessions = sessions
        self._turn = FetchTurn(self._clock())
        self.partitions: frozenset[SharePartition] = frozenset()
        self.locks = Locks(inbox.fail_acknowledgement)
        self.wake = Signal()

    def acknowledge(self, lock: Lock, acknowledge_type: AcknowledgeType) -> None:
        if not self.locks.pending:
            self._acknowledge_at_s = self._clock() + LINGER_S
            self.wake.set()
        self.locks.acknowledge(lock, acknowledge_type)

    def close(self) -> None:
        """Make `run` send the pending acknowledgements, end the session and return."""
        self._is_closing = True
        self.wake.set()

    async def run(self) -> None:
        while not self._is_closing or self.locks.pending or self._epoch != INITIAL_EPOCH:
            self.wake.clear()
            try:
                await self._step()
            except ClientError as error:
                self._on_session_lost(error)
            self._inbox.changed.set()

    async def _step(self) -> None:
        now_s, pending = self._clock(), self.locks.pending
        is_wanted = bool(self.partitions) and self._inbox.wanted_count > 0 and not self._is_closing
        may_fetch = is_wanted and now_s >= self._fetch_at_s and (not self._needs_turn or self._is_next(now_s))
        if self._is_closing:
            self.locks.release_unseen()
        elif now_s >= self.locks.renew_at_s and self._has_extensions:
            # Other members can process these records sooner. This also works if the group has disabled renewal.
            for lock in self._inbox.remove_buffered(self.locks):
                self.acknowledge(lock, AcknowledgeType.RELEASE)
            self._wake_others()
        # A fetch would delay the result, or would add a revoked partition to the session.
        is_urgent = (
            self._is_closing or self._inbox.commits_count or any(it.is_sent_alone or it.partition not in self.partitions for it in pending)
        )
        if now_s >= self.locks.renew_at_s:
            self._inbox.keep_buffered(now_s)
        if renewals := self.locks.take_renewals(now_s):
            await self._send_acknowledgements(renewals, is_renewal=True)
        elif pending and (is_urgent or self._epoch == INITIAL_EPOCH or (not may_fetch and now_s >= self._acknowledge_at_s)):
            if acknowledgements := self.locks.take_acknowledgements():
                await self._send_acknowledgements(acknowledgements, is_renewal=False)
        elif self._is_closing:
            self._epoch = FINAL_EPOCH
            await self._send_acknowledgements((), is_renewal=False)
        elif may_fetch:
            await (self._fetch_in_turn() if self._needs_turn else self._fetch(self._settings[setting.FETCH_MAX_WAIT_MS]))
        else:
            fetch_at_s = max(self._fetch_at_s, self._turn.next_s if self._needs_turn else 0.0)
            if fetch_at_s <= now_s:
                fetch_at_s = now_s + TURN_CHECK_S
            at_s = min(self.locks.renew_at_s, self._acknowledge_at_s if pending else NEVER, fetch_at_s if is_wanted else NEVER)
            await first_of([self.wake], min(at_s - now_s, IDLE_S_MAX))

    @property
    def _needs_turn(self) -> bool:
        return not self._turn.is_long_polling and any(session.partitions for session in self._sessions if session is not self)

    def _is_next(self, now_s: float) -> bool:
        """Return whether this session may take the turn. If another one may, wake it."""
        if any(now_s < session._turn.ends_s for session in self._sessions):
            return False
        ready = {it._turn: it for it in self._sessions if it.partitions and not it._is_requesting and now_s >= it._fetch_at_s}
        turn = next_turn(ready, now_s)
        if turn is not None and turn is not self._turn:
            ready[turn].wake.set()
        return turn is self._turn

    async def _fetch_in_turn(self) -> None:
        self._turn.start(self._clock())
        try:
            await self._fetch(min(TURN_WAIT_MS, self._settings[setting.FETCH_MAX_WAIT_MS]))
        finally:
            self._turn.ends_s = 0.0
            self._wake_others()

    def _wake_others(self) -> None:
        if self._inbox.wanted_count:
            for session in self._sessions:
                session.wake.set()

    def _on_session_lost(self, error: ClientError) -> None:
        self._epoch, self._in_session = INITIAL_EPOCH, frozenset()
        self.locks.lose_all(error.code if isinstance(error, BrokerError) else ErrorCode.NETWORK_EXCEPTION)
        self._cache.keep_only(())
        self._back_off()
        if not error.retriable:
            self._inbox.fail(error)

    def _back_off(self) -> None:
        self._refresh_metadata()
        self._fetch_at_s = self._clock() + retry_backoff_ms(self._failures_count, self._pool.rng) / 1_000
        self._failures_count += 1

    async def _request(self, request: Message, response_type: type[Response], wait_s: float = 0) -> Response:
        """Raises ClientError if the session cannot continue."""
        timeout_s = self._settings[REQUEST_TIMEOUT_MS] / 1_000
        self._is_requesting = True
        try:
            connection = await self._pool.to_node(self._node_id, timeout_s)
            route = Route([partition.name for partition in self.partitions], wait_s=wait_s)
            response = await connection.request(request, response_type, timeout_s + wait_s, version_min=VERSION_MIN, route=route)
        finally:
            self._is_requesting = False
        if response.error_code != ErrorCode.NONE:
            # Closing the connection ends the broker's session, so that its records do not stay locked.
            await connection.close()
            raise BrokerError(response.error_code, response.error_message)
        self._epoch = INITIAL_EPOCH if self._epoch == FINAL_EPOCH else self._epoch % EPOCH_MAX + 1
        if response.acquisition_lock_timeout_ms > 0:
            self.locks.duration_s = response.acquisition_lock_timeout_ms / 1_000
        return response

    async def _send_acknowledgements(self, acknowledgements: Sequence[Acknowledgement], *, is_renewal: bool) -> None:
        grouped = by_partition(acknowledgements)
        request = share_acknowledge.ShareAcknowledgeRequest(self._settings[setting.GROUP_ID], self._member_id, self._epoch, is_renewal)
        for topic_id, partitions in _by_topic(grouped).items():
            topic = share_acknowledge.AcknowledgeTopic(topic_id)
            for partition in partitions:
                batches = [share_acknowledge.AcknowledgementBatch(*batch) for batch in as_batches(grouped[partition])]
                topic.partitions.append(share_acknowledge.AcknowledgePartition(partition.name.partition, batches))
            request.topics.append(topic)
        sent_s = self._clock()
        response = await self._request(request, share_acknowledge.ShareAcknowledgeResponse)
        self._resolve(
            {(topic.topic_id, it.partition_index): it.error_code for topic in response.responses for it in topic.partitions}, sent_s
        )

    def _resolve(self, codes: Mapping[tuple[Uuid, int], int], sent_s: float) -> None:
        self.locks.resolve(lambda it: codes.get((it.topic_id, it.name.partition), ErrorCode.INVALID_RECORD_STATE), sent_s)

    async def _fetch(self, wait_ms_max: int) -> None:
        partitions, sent_s = self.partitions, self._clock()
        request = self._fetch_request(partitions, wait_ms_max, sent_s)
        response = await self._request(request, share_fetch.ShareFetchResponse, request.max_wait_ms / 1_000)
        self._inbox.unmet_count = 0
        self._in_session = partitions
        self._has_extensions = response.has_extensions
        results = {(topic.topic_id, it.partition_index): it for topic in response.responses for it in topic.partitions}
        self._resolve({key: it.acknowledge_error_code for key, it in results.items()}, sent_s)
        has_records = any(it.acquired_records for it in results.values())
        self._turn.on_response(self._clock(), has_records=has_records, has_extensions=self._has_extensions)
        if not has_records:
            # Other members have acquired the rest.
            self._cache.keep_only(())
        by_key = {(it.topic_id, it.name.partition): it for it in partitions}
        for key, result in results.items():
            if key in by_key and result.acquired_records:
                await self._receive(by_key[key], result)
            elif result.error_code != ErrorCode.NONE and not error_entry(result.error_code).retriable and key in by_key:
                self._on_partition_error(by_key[key], result)
        if any(it.error_code for it in results.values()):
            self._back_off()
            if has_records:
                # One failing partition must not slow down the others.
                self._fetch_at_s = 0.0
        else:
            self._failures_count = 0

    def _on_partition_error(self, partition: SharePartition, result: share_fetch.PartitionData) -> None:
        # After these errors the broker reloads the share partition on the next fetch.
        if result.error_code not in (ErrorCode.FENCED_STATE_EPOCH, ErrorCode.UNKNOWN_SERVER_ERROR):
            reason = result.error_message or error_entry(result.error_code).sentence
            self._inbox.fail(BrokerError(result.error_code, f"{partition.name}: {reason}"))

    def _fetch_request(self, partitions: frozenset[SharePartition], wait_ms_max: int, now_s: float) -> share_fetch.ShareFetchRequest:
        settings, count = self._settings, self._inbox.wanted_count
        request = share_fetch.ShareFetchRequest(
            group_id=settings[setting.GROUP_ID],
            member_id=self._member_id,
            share_session_epoch=self._epoch,
            # The fetch must return in time for the next renewal.
            max_wait_ms=int(min(wait_ms_max, max(self.locks.renew_at_s - now_s, 0) * 1_000)),
            min_bytes=settings[setting.FETCH_MIN_BYTES],
            max_bytes=settings[setting.FETCH_MAX_BYTES],
            max_records=count,
            batch_size=count,
            share_acquire_mode=int(settings[SHARE_ACQUIRE_MODE].lower() == "record_limit"),
            has_extensions=True,
        )
        grouped = by_partition(self.locks.take_acknowledgements())
        self._cache.keep_only(partitions)
        for topic_id, listed in _by_topic((partitions - self._in_session).union(grouped, self._cache.ranges)).items():
            topic = share_fetch.FetchTopic(topic_id)
            for partition in listed:
                batches = [share_fetch.AcknowledgementBatch(*batch) for batch in as_batches(grouped.get(partition, ()))]
                entry = share_fetch.FetchPartition(partition.name.partition, batches)
                if (cached := self._cache.ranges.get(partition)) is not None:
                    entry.cached_first_offset, entry.cached_end_offset = cached.decoded.first_offset, cached.decoded.end_offset
                    entry.cached_leader_epoch = cached.leader_epoch
                topic.partitions.append(entry)
            request.topics.append(topic)
        for topic_id, listed in _by_topic(self._in_session - partitions).items():
            request.forgotten_topics_data.append(share_fetch.ForgottenTopic(topic_id, [it.name.partition for it in listed]))
        return request

    async def _receive(self, partition: SharePartition, result: share_fetch.PartitionData) -> None:
        if self.locks.duration_s <= 0:
            raise ConnectionLost(f"broker {self._node_id} returned records without a lock duration")
        now_s, inbox = self._clock(), self._inbox
        ranges, leader_epoch = result.acquired_records, result.records_leader_epoch
        omitted = self._cache.omitted(partition, ranges[0].first_offset, leader_epoch)
        acquired = read_acquired(
            partition.name, result.records or b"", ranges, is_checked=self._settings[setting.CHECK_CRCS], omitted=omitted
        )
        if self._has_extensions and acquired.error is None:
            self._cache.update(partition, acquired.decoded, ranges[-1].last_offset, leader_epoch)
        for offsets in acquired.gaps:
            self.locks.acknowledge_range(partition, offsets, GAP)
        for offsets in acquired.unread:
            self.locks.acknowledge_range(partition, offsets, AcknowledgeType.RELEASE)
        if self.locks.pending:
            self._acknowledge_at_s = min(self._acknowledge_at_s, now_s + LINGER_S)
        if acquired.error is not None:
            inbox.fail(acquired.error)
        renew_until_s = now_s + self._settings[MAX_POLL_INTERVAL_MS] / 1_000
        contents = await inbox.deserialize([record for record, _ in acquired.records])
        for (record, delivery_count), content in zip(acquired.records, contents, strict=True):
            lock = self.locks.acquire(partition, record.offset, now_s, renew_until_s)
            if isinstance(content, Exception):
                # An outage of the schema registry is not the record's fault, so it must not use up the record's deliveries.
                lock.is_seen = dependency_failure(content) is None
                if not lock.is_seen:
                    self._fetch_at_s = self._clock() + DEPENDENCY_PAUSE_S
                self.acknowledge(lock, AcknowledgeType.RELEASE)
                error = UnreadableRecord(record, content, advice="it was released")
                error.__cause__ = content
                inbox.fail(error)
            else:
                position = (record.topic, record.partition, record.offset, record.timestamp_ms)
                inbox.records.append(ShareRecord(*position, *content, record.headers, delivery_count, lock))


def _by_topic(partitions: Iterable[SharePartition]) -> dict[Uuid, list[SharePartition]]:
    grouped: dict[Uuid, list[SharePartition]] = {}
    for partition in sorted(partitions):
        grouped.setdefault(partition.topic_id, []).append(partition)
    return grouped
