"""What is concluded about a replica that is not in sync."""

from __future__ import annotations

from dataclasses import replace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.cluster_calls import BrokerListing
from odradek.client.admin.core.missing_replicas import Cause, MissingReplica, ReplicaEvidence, conclude
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription

ORDERS = TopicPartition("orders", 0)
FOUND = PartitionDescription(0, 1, (1, 2, 3), 0, in_sync_ids=(1, 2))
ADDRESS = Address("host", 9003)
SERVING = BrokerListing(3, ADDRESS, None, is_fenced=False)
FENCED = replace(SERVING, is_fenced=True)
LEADER = ReplicaEvidence(None, log_end_offset=500, size_bytes=9_000)


def concluded(replica: ReplicaEvidence, found: PartitionDescription = FOUND, leader: ReplicaEvidence = LEADER) -> MissingReplica:
    (missing,) = conclude(ORDERS, found, leader, {3: replica})
    return missing


@pytest.mark.parametrize(
    ("replica", "found", "cause"),
    [
        (ReplicaEvidence(None), FOUND, Cause.BROKER_GONE),
        (ReplicaEvidence(FENCED, has_stale_metadata=True), FOUND, Cause.STALE_METADATA),
        (ReplicaEvidence(FENCED), FOUND, Cause.BROKER_GONE),
        (ReplicaEvidence(SERVING, is_unreadable=True), FOUND, Cause.DIRECTORY_FAILED),
        # Fenced a moment ago, when the partition was described: that says nothing of its disk.
        (ReplicaEvidence(SERVING, log_end_offset=499), replace(FOUND, offline_ids=(3,)), Cause.BEHIND),
        (ReplicaEvidence(SERVING, log_end_offset=3), replace(FOUND, leader_id=NO_LEADER), Cause.NO_LEADER),
        (ReplicaEvidence(SERVING, is_responding=False), FOUND, Cause.SILENT),
        (ReplicaEvidence(SERVING, is_withdrawn=True), FOUND, Cause.WITHDRAWN),
        (ReplicaEvidence(SERVING, is_new=True, log_end_offset=3), FOUND, Cause.FIRST_COPY),
        (ReplicaEvidence(SERVING, log_end_offset=499), FOUND, Cause.BEHIND),
        (ReplicaEvidence(SERVING, log_end_offset=500), FOUND, Cause.CAUGHT_UP),
    ],
)
def test_cause_follows_from_what_brokers_say(replica: ReplicaEvidence, found: PartitionDescription, cause: Cause) -> None:
    assert concluded(replica, found).cause is cause


def test_replica_that_copies_is_behind_by_what_its_log_lacks() -> None:
    missing = concluded(ReplicaEvidence(SERVING, since_ms=77, log_end_offset=420, size_bytes=8_000))

    assert missing == MissingReplica(ORDERS, 3, ADDRESS, Cause.BEHIND, since_ms=77, records_behind=80, bytes_behind=1_000)


def test_replica_whose_broker_is_gone_is_behind_by_what_was_written_since() -> None:
    missing = concluded(ReplicaEvidence(FENCED, since_ms=77, log_end_offset=450, is_responding=False))

    assert (missing.since_ms, missing.records_behind, missing.bytes_behind) == (77, 50, None)


def test_lag_is_unknown_where_nobody_says_it() -> None:
    missing = concluded(ReplicaEvidence(None), leader=ReplicaEvidence(None))

    assert (missing.since_ms, missing.records_behind, missing.bytes_behind) == (None, None, None)


def test_replicas_in_sync_need_no_explanation() -> None:
    assert conclude(ORDERS, replace(FOUND, in_sync_ids=(3, 2, 1)), LEADER, {}) == []
