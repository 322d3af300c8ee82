"""The interface between a worker and its group protocol.

A `Membership` owns the main consumer and keeps its assignment equal to the input partitions of the active tasks. It calls the
`TaskOwner` only while the worker is inside `Membership.step`, `Membership.close` or a poll of the consumer, so tasks never change while
they process records.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from odradek.base.errors import OdradekError
from odradek.base.identifiers import Uuid
from odradek.client import Consumer, GroupMembership, OffsetAndMetadata, TopicPartition
from odradek.protocol.message import Message
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.assignment.user_data import PartitionsByHost


class ShutdownRequested(OdradekError):
    """An instance has failed and requested that all instances of the application stop."""


@dataclass(frozen=True, slots=True)
class TaskAssignment:
    """The tasks of one worker with their input partitions, and the input partitions of all instances that have an endpoint."""

    active: Mapping[TaskId, frozenset[TopicPartition]] = field(default_factory=dict)
    standby: Mapping[TaskId, frozenset[TopicPartition]] = field(default_factory=dict)
    active_by_host: PartitionsByHost = field(default_factory=dict)
    standby_by_host: PartitionsByHost = field(default_factory=dict)


class TaskOwner(Protocol):
    """The worker's side."""

    def offset_sums(self) -> dict[TaskId, int]:
        """The sum of the changelog offsets of each task with local state; `user_data.RUNNING` for a running one."""

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        """Commit, and stop the active tasks that read these partitions. The consumer must still have them. `assign` follows."""

    def lose_all(self) -> None:
        """Stop all active tasks without a commit, because other members may already run them."""

    def assign(self, assignment: TaskAssignment) -> None:
        """Create and close tasks. Active tasks that are not in `assignment` must have been revoked or lost."""

    def on_partitions_added(self, partitions: Collection[TopicPartition]) -> None:
        """The consumer has received these partitions, after `assign` and before it delivers any of their records."""


class Membership(Protocol):
    """The protocol's side."""

    @property
    def consumer(self) -> Consumer:
        """The main consumer, which is open between `start` and `close`."""

    @property
    def identity(self) -> GroupMembership:
        """What a transaction sends with its offsets."""

    @property
    def is_rebalancing(self) -> bool:
        """Whether the member is waiting for an assignment."""

    @property
    def confirmed_s(self) -> float:
        """The event loop's time at which the member sent the latest heartbeat that the coordinator has accepted."""

    @property
    def lease_s(self) -> float:
        """How long the member may write after `confirmed_s`. The rest of its session is left for the requests to arrive."""

    async def confirm_while_joining(self) -> None:
        """Try to advance `confirmed_s` if the member sends no heartbeats because it waits for a rebalance."""

    async def start(self) -> None:
        """Open the consumer and start to join the group."""

    async def step(self) -> None:
        """Called before each poll. This call or the poll raises ShutdownRequested, AssignmentError or ClientError."""

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], topic_ids: Mapping[str, Uuid]) -> None:
        """Commit without a transaction. Raises CommitFailed if the group is rebalancing or has evicted this member."""

    async def committed_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata]:
        """The group's stable offsets, from the coordinator of this member."""

    def spare_heartbeat(self) -> Message | None:
        """The heartbeat to send while the event loop is blocked, if any. Another thread calls this."""

    async def all_publish_watermarks(self) -> bool:
        """False if the group has a member that follows Java's rule. Raises ClientError."""

    async def request_shutdown(self) -> None:
        """Tell all members to stop, and return when the group has received that. The worker has no tasks any more."""

    async def close(self) -> None:
        """Close the consumer. A member that is not static leaves the group."""
