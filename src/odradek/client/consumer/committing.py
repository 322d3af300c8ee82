"""Commits offsets, on request and automatically.

Commits are sent one at a time, so a retry never overwrites a later commit. A member does not commit after an eviction, nor for a
partition that it lost or that was revoked while the commit was waiting.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.positions import PartitionState, Positions
from odradek.client.consumer.core.skipped_records import with_note
from odradek.client.consumer.errors import CommitFailed, ConsumerClosed
from odradek.client.consumer.expiring_calls import ExpiringCalls
from odradek.client.consumer.group_member import GroupMember
from odradek.client.errors import BrokerError, ClientError, OperationTimedOut
from odradek.client.runtime.client_tasks import ClientTasks

log = logging.getLogger("odradek.client")

Offsets: TypeAlias = dict[TopicPartition, OffsetAndMetadata]

# A poll waits this long for the auto-commit that it starts; after that, the commit continues in the background.
AUTO_COMMIT_WAIT_S: Final = 0.5
# The pause before a commit is retried with a newer member epoch.
STALE_EPOCH_RETRY_S: Final = 0.1
_REBALANCED: Final = frozenset(
    {ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION, ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.STALE_MEMBER_EPOCH}
)


@final
class OffsetCommitter:
    """`interval_s` is `auto.commit.interval.ms`, or None if auto-commit is off."""

    def __init__(
        self,
        positions: Positions,
        requester: Requester,
        tasks: ClientTasks,
        member: Callable[[], GroupMember | None],
        *,
        leaders: TopicLeaders,
        group_id: str,
        interval_s: float | None,
        timeout_s: float,
        time_ns: Callable[[], int],
    ) -> None:
        self.interval_s = interval_s
        # `close` limits the time that automatic commits may take.
        self.automatic_calls = ExpiringCalls()
        # Set while `Consumer.process` runs, which commits by itself. It replaces positions by the offsets of finished records.
        self.finished_offsets: Callable[[Offsets], Offsets] | None = None
        self._positions = positions
        self._requester = requester
        self._tasks = tasks
        self._member = member
        self._leaders = leaders
        self._group_id = group_id
        self._timeout_s = timeout_s
        self._time_ns = time_ns
        self._turn = asyncio.Lock()
        self._due_s = 0.0
        self._background: asyncio.Task[None] | None = None

    def restart_interval(self) -> None:
        """Schedule the next auto-commit one interval from now."""
        self._due_s = asyncio.get_running_loop().time() + (self.interval_s or 0)

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Commit `offsets`.

        Raises:
            CommitFailed: the group has rebalanced.
            ClientError: the commit was rejected for another reason, or timed out.
        """
        await self._commit(offsets, self._states_of(offsets), self._topic_ids_of(offsets))

    async def auto_commit_if_due(self, deadline_s: float | None) -> None:
        """Called by a poll, when the application has finished with all records that it received."""
        now_s = asyncio.get_running_loop().time()
        if self.interval_s is None or now_s < self._due_s or (self._background is not None and not self._background.done()):
            return
        self.restart_interval()
        if self.finished_offsets is not None:
            return
        if offsets := self.automatic_offsets():
            self._background = self._tasks.begin(
                self._commit_or_log(offsets, self._states_of(offsets), self._topic_ids_of(offsets)), "auto-commit"
            )
            wait_s = AUTO_COMMIT_WAIT_S if deadline_s is None else min(AUTO_COMMIT_WAIT_S, max(deadline_s - now_s, 0))
            await asyncio.wait([self._background], timeout=wait_s)

    async def commit_before_revoking(self) -> None:
        """Auto-commit if that is on. In any case, let commits that are in progress finish while the partitions are still owned."""
        offsets = self.automatic_offsets() if self.interval_s is not None else {}
        if offsets or self._turn.locked():
            await self._commit_or_log(offsets, self._states_of(offsets), self._topic_ids_of(offsets))

    def offsets(self) -> dict[TopicPartition, OffsetAndMetadata]:
        """The positions, except those in the predecessor of a recreated topic."""
        offsets = {one: offset for one, offset in self._positions.offsets().items() if not self._positions[one].is_in_former_topic}
        return offsets if self.finished_offsets is None else self.finished_offsets(offsets)

    def automatic_offsets(self) -> dict[TopicPartition, OffsetAndMetadata]:
        # Older brokers identify topics by name, so a position in a deleted topic would be applied to a new topic of that name.
        return {
            partition: offset
            for partition, offset in self.offsets().items()
            if self._leaders.error_of(partition.topic) != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        }

    def with_notes(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> Offsets:
        """The offsets, with a note in the metadata of the partitions that have skipped deleted records."""
        noted = dict(offsets)
        for state in self._states_of(offsets):
            if state.skipped is not None and state.skipped.is_recent(self._time_ns() // 1_000_000):
                offset = offsets[state.partition]
                noted[state.partition] = OffsetAndMetadata(offset.offset, with_note(offset.metadata, state.skipped), offset.leader_epoch)
        return noted

    def topic_ids(self) -> dict[str, Uuid]:
        """The ids of the topics that `offsets` belong to."""
        return self._topic_ids_of([partition for partition, state in self._positions.items() if not state.is_in_former_topic])

    def _states_of(self, offsets: Collection[TopicPartition]) -> list[PartitionState]:
        return [state for partition in offsets if (state := self._positions.get(partition)) is not None]

    def _topic_ids_of(self, offsets: Collection[TopicPartition]) -> dict[str, Uuid]:
        """The ids of the topics that the positions were read from, or else those in the metadata."""
        known = self._leaders.partition_counts()
        described = (self._leaders.topic(name) for name in dict.fromkeys(one.topic for one in offsets) if name in known)
        found = {topic.name: topic.topic_id for topic in described if topic is not None and topic.topic_id != ZERO_UUID}
        return found | {state.partition.topic: state.topic_id for state in self._states_of(offsets) if state.topic_id != ZERO_UUID}

    async def _commit_or_log(
        self, offsets: Mapping[TopicPartition, OffsetAndMetadata], states: Sequence[PartitionState], topic_ids: Mapping[str, Uuid]
    ) -> None:
        try:
            await self.automatic_calls.run(self._commit(offsets, states, topic_ids))
        except (ClientError, ConsumerClosed) as error:
            # The next commit covers these offsets, or the next owner reads the records again.
            if offsets:
                log.warning("auto-commit failed", extra={"group": self._group_id, "reason": str(error)})

    async def _commit(
        self, offsets: Mapping[TopicPartition, OffsetAndMetadata], states: Sequence[PartitionState], topic_ids: Mapping[str, Uuid]
    ) -> None:
        deadline = Deadline.after(self._timeout_s)
        # The commit ahead started earlier with the same timeout, so this wait ends before the deadline.
        async with self._turn:
            while offsets:
                member = self._member()
                if member is not None:
                    self._check_ownership(member, offsets, states)
                sent_as = None if member is None else member.membership
                sent_s = asyncio.get_running_loop().time()
                error = await self._send(CommitOffsets(self.with_notes(offsets), sent_as, topic_ids), deadline)
                if error is None:
                    if member is not None:
                        member.on_commit_accepted(sent_s)
                    return
                if member is not None and sent_as is not None:
                    member.on_commit_rejected(sent_as, error.code)
                if error.code != ErrorCode.STALE_MEMBER_EPOCH or deadline.remaining_s() <= STALE_EPOCH_RETRY_S:
                    raise CommitFailed(error.code) if member is not None and error.code in _REBALANCED else error
                # A heartbeat response with the new epoch is on its way.
                await asyncio.sleep(STALE_EPOCH_RETRY_S)

    async def _send(self, call: CommitOffsets, deadline: Deadline) -> BrokerError | None:
        if deadline.remaining_s() == 0:
            raise OperationTimedOut(f"the commit was not sent within {deadline.timeout_s:.3g} s, because an earlier one had not finished")
        errors = (await self._requester.ask(call, [self._group_id], deadline)).single()
        return next((error for error in errors.values() if error is not None), None)

    def _check_ownership(
        self, member: GroupMember, offsets: Mapping[TopicPartition, OffsetAndMetadata], states: Sequence[PartitionState]
    ) -> None:
        if member.membership.is_lost:
            raise CommitFailed(
                ErrorCode.UNKNOWN_MEMBER_ID,
                f"this consumer was evicted from the group {self._group_id}, and its partitions may have new owners; poll to rejoin, "
                "and raise max.poll.interval.ms if processing takes that long",
            )
        gone = [*member.lost.intersection(offsets), *(state.partition for state in states if not self._positions.is_current(state))]
        if gone:
            raise CommitFailed(ErrorCode.REBALANCE_IN_PROGRESS, f"this consumer no longer owns {min(gone)}; its new owner commits for it")
