"""The fetching half of a ShareFetch request: acquires records now, or waits until there are some (`DelayedShareFetch`).

The request waits under two keys for each partition: the topic partition, which signals appends and leader changes, and the share partition,
which signals records that became available and free in-flight capacity. The byte limit is divided evenly among the partitions that can
deliver. An offset beyond the log end, which an offset reset can leave, waits until the log reaches it.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.purgatory import Parking
from odradek.broker.share.acquisition import Demand
from odradek.broker.share.leader import SharePartitionLeader
from odradek.broker.share.parts import ShareParts
from odradek.broker.share.request import CachedOffsets
from odradek.broker.share.response import PartitionOutcome
from odradek.broker.share.rules import DeliveryRules
from odradek.broker.share.sessions import ShareSession, TopicIdPartition
from odradek.broker.share.share_partition import NO_OFFSET

log = logging.getLogger(__name__)

# How long a request may outlast its `max_wait_ms` while its records are loaded from the disk or from remote storage.
READ_WAIT_MS: Final = 500

# A partition that can deliver, and its fetch offset.
_Ready = tuple[TopicIdPartition, SharePartitionLeader, int]


@final
class WaitingFetch:
    """Adds its results to `outcomes`, and then calls `done` once."""

    __slots__ = (
        "_acls",
        "_by_key",
        "_bytes_max",
        "_bytes_min",
        "_cached",
        "_demand",
        "_done",
        "_epoch",
        "_is_extended",
        "_is_trying",
        "_leaders",
        "_outcomes",
        "_parking",
        "_parts",
        "_session",
    )

    def __init__(
        self,
        parts: ShareParts,
        session: ShareSession,
        leaders: dict[TopicIdPartition, SharePartitionLeader],
        demand: Demand,
        bytes_range: tuple[int, int],
        cached: dict[TopicIdPartition, CachedOffsets],
        outcomes: dict[TopicIdPartition, PartitionOutcome],
        done: Callable[[], None],
    ) -> None:
        """`bytes_range` has the request's `min_bytes` and `max_bytes`."""
        self._parts = parts
        # The ACLs with which the request was authorized.
        self._acls: object = parts.node.metadata.image.acls
        self._session = session
        self._epoch = session.epoch
        self._leaders = leaders
        self._demand = demand
        self._bytes_min, self._bytes_max = bytes_range
        self._cached = cached
        self._outcomes = outcomes
        self._done: Callable[[], None] | None = done
        self._by_key: dict[Hashable, SharePartitionLeader] = {}
        self._parking: Parking | None = None
        self._is_trying = False
        self._is_extended = False

    def begin(self, wait_max_ms: int) -> None:
        """Complete now if possible, and otherwise wait."""
        if wait_max_ms <= 0:
            self.expire()
        elif not self._try(is_final=False):
            self._park(wait_max_ms)

    def abandon(self) -> None:
        """Complete without acquiring anything, because the client may be gone."""
        if self._parking is not None:
            self._parking.cancel()
        done, self._done = self._done, None
        if done is not None:
            done()

    def try_complete(self, key: Hashable) -> bool:
        """Handle a change of one partition. The others are examined only if this one can deliver."""
        leader = self._by_key[key]
        if self._is_trying:
            return False
        if not leader.is_delivering:
            return self._try(is_final=True)
        if leader.state is not None and leader.partition.is_leader:
            rules = self._parts.rules_of(self._session.group_id)
            offset = leader.state.fetch_offset(rules)
            if offset == NO_OFFSET or (self._bytes_min > 0 and offset >= leader.partition.consumer_end(rules.is_read_committed)):
                return False
        return self._try(is_final=False)

    def expire(self) -> None:
        """Complete with the records that are available."""
        if not self._try(is_final=True):
            self._is_extended = True
            self._park(READ_WAIT_MS)

    def _park(self, wait_ms: int) -> None:
        node = self._parts.node
        for leader in self._leaders.values():
            self._by_key[leader] = self._by_key[leader.partition] = leader
        self._parking = node.purgatory.park(self, self._by_key, node.clock.monotonic_ms() + wait_ms)

    def _try(self, *, is_final: bool) -> bool:
        """Acquire what is available, and return whether the fetch has completed.

        After a change of the ACLs it completes without records. The client's next request is authorized again, and gets them.
        """
        session = self._session
        is_authorized = self._parts.node.metadata.image.acls is self._acls
        if self._done is not None and session.is_open and session.epoch == self._epoch and is_authorized:
            self._is_trying = True
            try:
                if not self._fetch(is_final=is_final):
                    return False
            except Exception:  # a bug: the client must still get a response
                log.exception("waiting fetch failed")
                self._outcomes.update((name, PartitionOutcome(ErrorCode.UNKNOWN_SERVER_ERROR)) for name in self._leaders)
            finally:
                self._is_trying = False
        self.abandon()
        return True

    def _fetch(self, *, is_final: bool) -> bool:
        rules = self._parts.rules_of(self._session.group_id)
        found: dict[TopicIdPartition, PartitionOutcome] = {}
        ready: list[_Ready] = []
        is_complete = False
        for name, leader in self._leaders.items():
            if (error := leader.partition.refusal(-1, is_leader_required=True)) != NO_ERROR:
                found[name] = PartitionOutcome(error)
                is_complete = True
            elif leader.load_error != NO_ERROR:
                # This does not end the wait, so that clients do not retry a missing coordinator in a tight loop.
                found[name] = PartitionOutcome(leader.load_error)
            elif leader.is_checking_state:
                # The partition is listed, so that the next request of a member that never waits does not start another check.
                found[name] = PartitionOutcome()
            elif (offset := leader.fetch_offset(rules)) != NO_OFFSET:
                ready.append((name, leader, offset))
        if ready and (is_final or is_complete or self._is_extended or self._has_enough(ready, rules)):
            is_complete = self._acquire(ready, rules, found) or is_complete or self._bytes_min <= 0
        if is_final and not is_complete:
            is_complete = self._is_extended or not any(leader.is_reading for _, leader, _ in ready)
        if is_complete:
            self._outcomes.update(found)
        return is_complete

    def _has_enough(self, ready: list[_Ready], rules: DeliveryRules) -> bool:
        if self._bytes_min <= 1:
            return True
        size = 0
        for _, leader, offset in ready:
            try:
                source = leader.open(offset, rules)
            except RequestRefused:
                return True
            if source is not None:
                size += self._bytes_min if source.has_more else min(source.size, -(-self._bytes_max // len(ready)))
        return size >= self._bytes_min

    def _acquire(self, ready: list[_Ready], rules: DeliveryRules, found: dict[TopicIdPartition, PartitionOutcome]) -> bool:
        """Acquire from each partition in turn. Returns whether any had records or an error."""
        demand = self._demand
        bytes_left, bytes_each = self._bytes_max, self._bytes_max // len(ready)
        has_news = False
        for name, leader, offset in ready:
            outcome = found[name] = PartitionOutcome()
            if demand.records_max <= 0:
                continue
            try:
                source = leader.open(offset, rules)
                if source is None:
                    continue
                is_first = bytes_left == self._bytes_max
                result = leader.acquire(
                    demand, rules, source, offset, min(bytes_each, bytes_left), self._cached.get(name), at_least_one=is_first
                )
            except RequestRefused as refused:
                outcome.error = refused.code
                has_news = True
                continue
            if result is None:
                continue
            has_news = True
            outcome.acquired, outcome.records = result
            if outcome.records is not None:
                bytes_left -= outcome.records.size
                leader.partition.note_fetch(outcome.records.size, is_follower=False)
            outcome.records_epoch = leader.leader_epoch
            for first_offset, last_offset, _ in outcome.acquired:
                demand.records_max -= last_offset - first_offset + 1
        return has_news
