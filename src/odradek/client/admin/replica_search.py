"""Collects the evidence for `core.missing_replicas`: which brokers are down and since when, and where each log ends."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.broker_problems import has_stale_metadata
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.missing_replicas import MissingReplica, ReplicaEvidence, conclude
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET
from odradek.client.admin.core.replica_calls import Reassignment, Replica
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription
from odradek.client.errors import BrokerError, ClientError, UnsupportedByBroker

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient

# A hung broker must not delay the report about the others.
BROKER_TIMEOUT_S: Final = 2.0


async def missing_replicas(
    admin: AdminClient, listing: ClusterListing, partitions: Mapping[TopicPartition, PartitionDescription]
) -> list[MissingReplica]:
    """Every out-of-sync replica of `partitions`, with the cause. Each broker gets a few requests, however many replicas there are.

    `listing` and `partitions` must come from the same `agreeing_view`.
    """
    if not partitions:
        return []
    quorum = await _quorum(admin)
    last_heard_ms = _last_heard_ms(listing, quorum)
    reassignments = await _reassignments(admin)
    logs = await _logs(admin, partitions, {broker_id for broker_id, broker in listing.brokers.items() if not broker.is_fenced})
    written_since = await _ends_when_left(admin, partitions, last_heard_ms, logs)
    lacking_since_ms = await _first_lacking_ms(admin, partitions, logs)

    def evidence(replica: Replica) -> ReplicaEvidence:
        reassignment = reassignments.get(replica.partition)
        log = logs.get(replica)
        return ReplicaEvidence(
            broker=listing.brokers.get(replica.broker_id),
            is_new=reassignment is not None and replica.broker_id in reassignment.adding_ids,
            since_ms=last_heard_ms.get(replica.broker_id, lacking_since_ms.get(replica)),
            log_end_offset=written_since.get(replica) if log is None else log.end_offset,
            is_responding=log is not None,
            is_withdrawn=replica.broker_id in partitions[replica.partition].offline_ids,
            has_stale_metadata=quorum is not None and has_stale_metadata(quorum, replica.broker_id),
            is_unreadable=log is not None and log.is_unreadable,
            size_bytes=None if log is None else log.size_bytes,
        )

    missing: list[MissingReplica] = []
    for partition, found in partitions.items():
        leader = evidence(Replica(partition, found.leader_id))
        missing += conclude(partition, found, leader, {one: evidence(Replica(partition, one)) for one in found.out_of_sync_ids})
    return missing


async def _quorum(admin: AdminClient) -> QuorumDescription | None:
    try:
        return await admin.describe_quorum()
    except UnsupportedByBroker:
        return None


async def _reassignments(admin: AdminClient) -> Mapping[TopicPartition, Reassignment]:
    try:
        return await admin.reassignments()
    except UnsupportedByBroker:
        return {}


def _last_heard_ms(listing: ClusterListing, quorum: QuorumDescription | None) -> dict[int, int]:
    """The last metadata fetch of each broker that is down, by the quorum leader's clock."""
    if quorum is None:
        return {}
    up = {broker_id for broker_id, broker in listing.brokers.items() if not broker.is_fenced or has_stale_metadata(quorum, broker_id)}
    replicas = {**quorum.observers, **quorum.voters}
    return {
        node_id: replica.last_fetch_ms for node_id, replica in replicas.items() if node_id not in up and replica.last_fetch_ms is not None
    }


@dataclass(frozen=True, slots=True)
class _Log:
    """The log of a replica, as its broker describes it; `end_offset` is None where there is no log yet or it cannot be read."""

    end_offset: int | None
    size_bytes: int | None
    is_unreadable: bool = False


async def _logs(admin: AdminClient, partitions: Mapping[TopicPartition, PartitionDescription], up: Collection[int]) -> dict[Replica, _Log]:
    """The logs of leaders and missing replicas, where their brokers respond."""
    by_broker: dict[int, list[Replica]] = {}
    for partition, found in partitions.items():
        for broker_id in {found.leader_id, *found.out_of_sync_ids} & set(up):
            by_broker.setdefault(broker_id, []).append(Replica(partition, broker_id))
    logs: dict[Replica, _Log] = {}
    for broker_id, replicas in by_broker.items():
        try:
            ends = await admin.replica_ends(replicas, timeout_s=BROKER_TIMEOUT_S)
            sizes = await admin.replica_sizes(broker_id, [replica.partition for replica in replicas], timeout_s=BROKER_TIMEOUT_S)
        except ClientError:
            # The broker is reported as not responding.
            continue
        logs |= {replica: _Log(end, sizes.get(replica.partition)) for replica, end in ends.done.items()}
        for replica, error in ends.refused.items():
            logs[replica] = _Log(None, None, is_unreadable=isinstance(error, BrokerError) and error.code == ErrorCode.KAFKA_STORAGE_ERROR)
    return logs


async def _ends_when_left(
    admin: AdminClient,
    partitions: Mapping[TopicPartition, PartitionDescription],
    last_heard_ms: Mapping[int, int],
    logs: Mapping[Replica, _Log],
) -> dict[Replica, int]:
    """Each leader's log end offset at the last contact of a broker that is down."""
    found: dict[Replica, int] = {}
    for broker_id, moment_ms in last_heard_ms.items():
        lacking = [partition for partition, one in partitions.items() if one.leader_id != NO_LEADER and broker_id in one.out_of_sync_ids]
        try:
            offsets = (await admin.offsets_at(lacking, moment_ms, timeout_s=BROKER_TIMEOUT_S)).done if lacking else {}
        except ClientError:
            continue
        for partition, offset in offsets.items():
            leader = logs.get(Replica(partition, partitions[partition].leader_id))
            if offset != UNKNOWN_OFFSET:
                found[Replica(partition, broker_id)] = offset
            elif leader is not None and leader.end_offset is not None:
                # Nothing was written since.
                found[Replica(partition, broker_id)] = leader.end_offset
    return found


async def _first_lacking_ms(
    admin: AdminClient, partitions: Mapping[TopicPartition, PartitionDescription], logs: Mapping[Replica, _Log]
) -> dict[Replica, int]:
    """The timestamp of the first missing record of each lagging replica on a live broker."""
    offsets_by_broker: dict[int, dict[TopicPartition, int]] = {}
    for replica, log in logs.items():
        leader = logs.get(Replica(replica.partition, partitions[replica.partition].leader_id))
        if leader is None or leader.end_offset is None or log.end_offset is None:
            continue
        if log.end_offset < leader.end_offset:
            offsets_by_broker.setdefault(replica.broker_id, {})[replica.partition] = log.end_offset
    found: dict[Replica, int] = {}
    for broker_id, offsets in offsets_by_broker.items():
        try:
            times = (await admin.timestamps_at(offsets, timeout_s=BROKER_TIMEOUT_S)).done
        except ClientError:
            continue
        found |= {Replica(partition, broker_id): moment_ms for partition, moment_ms in times.items() if moment_ms is not None}
    return found
