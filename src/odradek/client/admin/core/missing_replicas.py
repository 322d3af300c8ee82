"""Infers why a replica is out of sync, since when, how far it lags, and what would return it to the ISR.

Kafka offers clients no history of the ISR. A broker that is down is assumed to have left at its last contact with the controllers. For a
live broker, the lag is the difference between the log end offsets.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.cluster_calls import BrokerListing
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription


class Cause(StrEnum):
    """Why a replica is not in sync."""

    BROKER_GONE = "broker-gone"
    STALE_METADATA = "stale-metadata"
    DIRECTORY_FAILED = "directory-failed"
    WITHDRAWN = "withdrawn"
    NO_LEADER = "no-leader"
    FIRST_COPY = "first-copy"
    BEHIND = "behind"
    CAUGHT_UP = "caught-up"
    SILENT = "silent"


WAITS_FOR: Final[Mapping[Cause, str]] = {
    Cause.BROKER_GONE: "the broker to restart and catch up",
    Cause.STALE_METADATA: "the broker to apply the metadata log; check whether its disk is full or slow",
    Cause.DIRECTORY_FAILED: "the disk to be repaired and the broker to be restarted",
    Cause.WITHDRAWN: "the end of the problem that `odradek cluster status` names",
    Cause.NO_LEADER: "a leader to replicate from",
    Cause.FIRST_COPY: "the initial replication to complete",
    Cause.BEHIND: "the replica to reach the end of the leader's log",
    Cause.CAUGHT_UP: "the leader to add it back to the ISR, which is automatic",
    Cause.SILENT: "the broker to respond; if it is dead, the controller notices within broker.session.timeout.ms",
}


@final
@dataclass(frozen=True, slots=True)
class ReplicaEvidence:
    """What is known about one replica. Unknown values are None.

    `since_ms` is its broker's last contact with the controllers or, for a live broker, the timestamp of the first missing record.
    """

    broker: BrokerListing | None
    is_new: bool = False
    since_ms: int | None = None
    # If the broker is down, this is the leader's log end offset at the broker's last contact.
    log_end_offset: int | None = None
    is_responding: bool = True
    # The broker reports that it cannot read the log.
    is_unreadable: bool = False
    size_bytes: int | None = None
    # The metadata has kept showing the replica as offline.
    is_withdrawn: bool = False
    has_stale_metadata: bool = False


@final
@dataclass(frozen=True, slots=True)
class MissingReplica:
    """An out-of-sync replica and the cause. `address` is None if the broker is not registered."""

    partition: TopicPartition
    replica_id: int
    address: Address | None
    cause: Cause
    since_ms: int | None
    records_behind: int | None
    bytes_behind: int | None

    @property
    def waits_for(self) -> str:
        return WAITS_FOR[self.cause]


def conclude(
    partition: TopicPartition, found: PartitionDescription, leader: ReplicaEvidence, replicas: Mapping[int, ReplicaEvidence]
) -> list[MissingReplica]:
    """The missing replicas of a partition, in the order of its replicas."""
    return [_missing(partition, found, replica_id, leader, replicas[replica_id]) for replica_id in found.out_of_sync_ids]


def _missing(
    partition: TopicPartition, found: PartitionDescription, replica_id: int, leader: ReplicaEvidence, replica: ReplicaEvidence
) -> MissingReplica:
    end = replica.log_end_offset
    records = None if end is None or leader.log_end_offset is None else max(leader.log_end_offset - end, 0)
    size = None if replica.size_bytes is None or leader.size_bytes is None else max(leader.size_bytes - replica.size_bytes, 0)
    address = None if replica.broker is None else replica.broker.address
    return MissingReplica(partition, replica_id, address, _cause(found, replica, records), replica.since_ms, records, size)


def _cause(found: PartitionDescription, replica: ReplicaEvidence, records_behind: int | None) -> Cause:
    if replica.has_stale_metadata:
        return Cause.STALE_METADATA
    if replica.broker is None or replica.broker.is_fenced:
        return Cause.BROKER_GONE
    if replica.is_unreadable:
        return Cause.DIRECTORY_FAILED
    if found.leader_id == NO_LEADER:
        return Cause.NO_LEADER
    if not replica.is_responding:
        return Cause.SILENT
    if replica.is_withdrawn:
        return Cause.WITHDRAWN
    if replica.is_new:
        return Cause.FIRST_COPY
    return Cause.CAUGHT_UP if records_behind == 0 else Cause.BEHIND
