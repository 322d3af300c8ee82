"""Whether a new leader has all that was read of its predecessors (KIP-320, `SubscriptionState.maybeCompleteValidation`).

After an unclean election records can be gone that a consumer has seen, and others stand at their offsets. Every record has the epoch of the
leader that wrote it. So the new leader is asked, before anything is fetched from it, where its records of that epoch end: a consumer that
is behind that end has read what is lost.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import groupby
from typing import Final, final

from odradek.base.identifiers import CONSUMER_REPLICA_ID, TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.consumer.core.positions import PartitionState
from odradek.protocol.messages.offset_for_leader_epoch import (
    EpochEndOffset,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)

# Before that version only brokers were allowed to ask.
ASKED_BY_CONSUMERS_SINCE: Final = 3


@final
@dataclass(frozen=True, slots=True)
class Doubt:
    """Up to which offset a partition was fetched, who wrote the record before it, and the epoch of the leader that may lack it."""

    fetch_offset: int
    fetch_epoch: int
    leader_epoch: int

    @classmethod
    def about(cls, state: PartitionState, leader_epoch: int) -> Doubt | None:
        """None where the leader has said that it has everything, or nothing was read that it could lack."""
        if state.fetch_epoch < 0 or leader_epoch <= state.checked_epoch:
            return None
        return cls(state.fetch_offset, state.fetch_epoch, leader_epoch)


@final
@dataclass(frozen=True, slots=True)
class Truncation:
    """The leader has the records before `offset`, and not those that were handed out behind it; None where it knows none of them."""

    offset: int | None
    leader_epoch: int


def question(doubts: Mapping[TopicPartition, Doubt]) -> OffsetForLeaderEpochRequest:
    """For the leader of these partitions."""
    topics = [
        OffsetForLeaderTopic(
            topic=name,
            partitions=[
                OffsetForLeaderPartition(
                    partition=one.partition, current_leader_epoch=doubts[one].leader_epoch, leader_epoch=doubts[one].fetch_epoch
                )
                for one in partitions
            ],
        )
        for name, partitions in groupby(sorted(doubts), key=lambda one: one.topic)
    ]
    return OffsetForLeaderEpochRequest(replica_id=CONSUMER_REPLICA_ID, topics=topics)


def each_end(response: OffsetForLeaderEpochResponse) -> Iterator[tuple[TopicPartition, EpochEndOffset]]:
    """What the leader says of each partition."""
    return ((TopicPartition(topic.topic, end.partition), end) for topic in response.topics for end in topic.partitions)


def settle(state: PartitionState, doubt: Doubt, end: EpochEndOffset) -> Truncation | None:
    """Take in what the leader says. A truncation is for the caller to act on; what was only fetched is forgotten and comes again."""
    if (state.fetch_offset, state.fetch_epoch) != (doubt.fetch_offset, doubt.fetch_epoch):
        # Reading goes on elsewhere, or records of an earlier leader came meanwhile: the next question is about those.
        return None
    if end.leader_epoch == doubt.fetch_epoch and end.end_offset >= doubt.fetch_offset:
        state.checked_epoch = doubt.leader_epoch
        return None
    if state.parts:
        # Nobody has seen these records. The next question is about what was handed out.
        state.forget_fetched()
        return None
    if end.leader_epoch < 0 or end.end_offset < 0:
        return Truncation(None, end.leader_epoch)
    if end.end_offset < doubt.fetch_offset:
        return Truncation(end.end_offset, end.leader_epoch)
    # Other records may stand at the offsets that were read, and nobody can say from where on.
    state.fetch_epoch = state.leader_epoch = end.leader_epoch
    state.checked_epoch = doubt.leader_epoch
    return None
