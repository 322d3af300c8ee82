"""Watches each replica's offsets and leader epoch, and reports elections, ISR changes and truncations.

An Odradek broker reports its replicas' own state. For other brokers, ListOffsets provides the log end offset of each replica and the
high watermark of the leader, and the metadata provides the leader's epoch.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription
from odradek.client.errors import BrokerError
from odradek.protocol.tracing import PARTITIONS_MAX, REPLICA, REPLICAS_RESOURCE
from odradek.toolkit.tracing.calls import BROKER_TIMEOUT_S, UNREACHABLE, TopicBrokers


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaState:
    """`role` is leader, follower or offline. A value is None if the broker does not report it."""

    partition: int
    broker_id: int
    role: str
    in_sync: bool
    leader_epoch: int | None = None
    log_start_offset: int | None = None
    high_watermark: int | None = None
    log_end_offset: int | None = None
    # The log end offset before and after the last truncation since the broker started.
    last_truncation: Sequence[int] | None = None


@final
class ReplicaWatch:
    """Watches `partitions`, or by default the first `PARTITIONS_MAX`. `omitted_count` is the number of partitions beyond that limit."""

    def __init__(self, admin: AdminClient, topic: str, partitions: Sequence[int] = ()) -> None:
        self._brokers = TopicBrokers(admin, topic)
        self._wanted = sorted(set(partitions))
        self._described: dict[int, PartitionDescription] = {}
        self._states: dict[tuple[int, int], ReplicaState] = {}
        self.omitted_count = 0

    @property
    def is_limited(self) -> bool:
        """Whether any broker offers only the standard APIs."""
        return bool(self._brokers.unsupported_ids)

    async def poll(self) -> tuple[list[ReplicaState], list[str]]:
        """Return the replicas, and a sentence for each event since the last call.

        Raises:
            ClientError: the topic or a partition does not exist, or a broker rejected the request.
        """
        topic = self._brokers.topic
        cluster = await self._brokers.refresh()
        partitions = cluster.topics[topic].partitions
        indexes = self._wanted or sorted(partitions)
        if missing := [index for index in indexes if index not in partitions]:
            raise BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic {topic} has no partition {missing[0]}.")
        self.omitted_count = max(0, len(indexes) - PARTITIONS_MAX)
        shown = [self._newest(partitions[index]) for index in indexes[:PARTITIONS_MAX]]
        live_ids = {one for partition in shown for one in partition.replica_ids} & cluster.brokers.keys()
        argument = "partitions=" + ",".join(str(partition.index) for partition in shown)
        found = await self._brokers.request(REPLICAS_RESOURCE, dict.fromkeys(live_ids, argument))
        reported = {(value["partition"], one): value for one, entries in found.items() for name, value in entries if name == REPLICA}
        for broker_id in sorted(live_ids & self._brokers.unsupported_ids):
            reported.update(await self._from_standard_apis(shown, broker_id))
        states = [_state(partition, one, reported.get((partition.index, one))) for partition in shown for one in partition.replica_ids]
        events = [text for state in states for text in replica_events(self._states.get((state.partition, state.broker_id)), state)]
        events[:0] = [text for partition in shown for text in partition_events(self._described.get(partition.index), partition)]
        self._described = {partition.index: partition for partition in shown}
        self._states = {(state.partition, state.broker_id): state for state in states}
        return states, events

    def _newest(self, partition: PartitionDescription) -> PartitionDescription:
        """A broker that has just started can return old metadata, which must not look like an election."""
        known = self._described.get(partition.index)
        return known if known is not None and known.leader_epoch > partition.leader_epoch else partition

    async def _from_standard_apis(self, shown: Sequence[PartitionDescription], broker_id: int) -> dict[tuple[int, int], dict[str, Any]]:
        admin, topic = self._brokers.admin, self._brokers.topic
        hosted = {TopicPartition(topic, one.index): one for one in shown if broker_id in one.replica_ids}
        led = [partition for partition, one in hosted.items() if one.leader_id == broker_id]
        watermarks: dict[TopicPartition, int] = {}
        ends: dict[Replica, int] = {}
        # The high watermark is read first, so that it is never above the log end offset.
        with suppress(*UNREACHABLE):
            watermarks.update((await admin.offsets_at(led, LATEST_TIMESTAMP, timeout_s=BROKER_TIMEOUT_S)).done)
        with suppress(*UNREACHABLE):
            ends.update((await admin.replica_ends([Replica(one, broker_id) for one in hosted], timeout_s=BROKER_TIMEOUT_S)).done)
        return {
            (replica.partition.partition, broker_id): {
                "is_leader": replica.partition in led,
                "leader_epoch": hosted[replica.partition].leader_epoch if replica.partition in led else None,
                "high_watermark": watermarks.get(replica.partition),
                "log_end_offset": end,
            }
            for replica, end in ends.items()
        }


def _state(partition: PartitionDescription, broker_id: int, reported: dict[str, Any] | None) -> ReplicaState:
    known = reported or {}
    return ReplicaState(
        partition=partition.index,
        broker_id=broker_id,
        role="offline" if reported is None else "leader" if reported["is_leader"] else "follower",
        in_sync=broker_id in partition.in_sync_ids,
        leader_epoch=known.get("leader_epoch"),
        log_start_offset=known.get("log_start_offset"),
        high_watermark=known.get("high_watermark"),
        log_end_offset=known.get("log_end_offset"),
        last_truncation=known.get("last_truncation"),
    )


def partition_events(before: PartitionDescription | None, after: PartitionDescription) -> Iterator[str]:
    """Describe the changes of a partition's leader and ISR."""
    if before is None:
        return
    start = f"partition {after.index}:"
    if after.leader_id == NO_LEADER != before.leader_id:
        yield f"{start} no leader"
    elif after.leader_id != before.leader_id:
        yield f"{start} broker {after.leader_id} was elected leader in epoch {after.leader_epoch}"
    for one in sorted(set(before.in_sync_ids) ^ set(after.in_sync_ids)):
        yield f"{start} broker {one} {'joined' if one in after.in_sync_ids else 'left'} the ISR"


def replica_events(before: ReplicaState | None, after: ReplicaState) -> Iterator[str]:
    """Describe a replica that went offline, came back or truncated its log."""
    if before is None:
        return
    start = f"partition {after.partition}: broker {after.broker_id}"
    if (before.role == "offline") != (after.role == "offline"):
        yield f"{start} is {'offline' if after.role == 'offline' else 'back'}"
    if after.last_truncation is not None and after.last_truncation != before.last_truncation:
        yield f"{start} truncated its log from offset {after.last_truncation[0]} to {after.last_truncation[1]}"
    elif before.log_end_offset is not None and after.log_end_offset is not None and after.log_end_offset < before.log_end_offset:
        yield f"{start} truncated its log from offset {before.log_end_offset} to {after.log_end_offset} or less"
