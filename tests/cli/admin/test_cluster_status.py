"""`odradek cluster status`: a healthy node, and what stands there of nodes that are gone and partitions that lack replicas."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from odradek.base.identifiers import ZERO_UUID, TopicPartition
from odradek.cli.cluster.status import PARTITIONS_SHOWN_MAX, ClusterStatus, status_data, status_lines
from odradek.cli.problems import ExitCode
from odradek.client.admin.core.cluster_calls import BrokerListing, ClusterListing, QuorumDescription, QuorumReplica
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription
from tests.cli.conftest import Shell
from tests.support.cluster_work import ClusterWork

NOW_MS = 1_000_000


def replica(node_id: int, *, lag: int = 0, silent_ms: int = 0) -> QuorumReplica:
    return QuorumReplica(node_id, ZERO_UUID, 500 - lag, NOW_MS - silent_ms, NOW_MS - silent_ms)


def broker(node_id: int, *, is_fenced: bool = False) -> BrokerListing:
    return BrokerListing(node_id, Address("host", 9000 + node_id), "cellar", is_fenced)


# Node 3 is dead, node 4 has no vote, node 5 is only a controller.
LISTING = ClusterListing("some-cluster", {1: broker(1), 2: broker(2), 3: broker(3, is_fenced=True), 4: broker(4)})
QUORUM = QuorumDescription(
    leader_id=2,
    leader_epoch=7,
    high_watermark=500,
    voters={1: replica(1, lag=1, silent_ms=200), 2: replica(2), 3: replica(3, lag=40, silent_ms=65_000), 5: replica(5)},
    observers={4: replica(4)},
    endpoints={5: Address("host", 9093)},
)


def partition(leader_id: int, *in_sync_ids: int) -> PartitionDescription:
    return PartitionDescription(0, leader_id, (1, 2, 3), 0, in_sync_ids)


def test_status_of_a_single_node(shell: Shell, work: ClusterWork) -> None:
    work.create_topic("seen", 2)

    result = shell("cluster", "status")

    assert (result.code, result.err) == (ExitCode.DONE, "")
    assert "brokers 1 of 1 up" in result.out
    assert ["1", "broker,controller", f"127.0.0.1:{shell.port}", "-", "serves", "0"] in result.table
    assert result.out.endswith("all fully in sync\n")


def test_dead_nodes_and_incomplete_partitions_are_named() -> None:
    incomplete = [(TopicPartition("orders", 0), partition(1, 1, 2)), (TopicPartition("users", 0), partition(NO_LEADER, 3))]

    lines = status_lines(ClusterStatus(LISTING, QUORUM, 9, incomplete))

    assert lines[0] == "cluster some-cluster   brokers 3 of 4 up   quorum led by node 2 in epoch 7"
    table = [line.split(maxsplit=4) for line in lines]
    assert ["3", "broker,controller", "host:9003", "cellar", "fenced, silent for 1 min 5 s            40"] in table
    assert ["4", "broker", "host:9004", "cellar", "serves                                   0"] in table
    assert ["5", "controller", "host:9093", "-", "votes                                    0"] in table
    assert "partitions 9, 2 under-replicated, 1 without a leader" in lines
    words = [line.split() for line in lines]
    # What nobody can use comes first.
    assert words.index(["users", "0", "-", "1,2,3", "3", "1,2"]) < words.index(["orders", "0", "1", "1,2,3", "1,2", "3"])
    assert lines[-1] == "why: odradek topic describe users --why"


def test_status_stays_on_one_screen_and_programs_get_everything() -> None:
    incomplete = [(TopicPartition("orders", index), partition(1, 1, 2)) for index in range(200)]
    status = ClusterStatus(LISTING, QUORUM, 300, incomplete)

    lines = status_lines(status)

    assert len(lines) < 25
    assert f"and {200 - PARTITIONS_SHOWN_MAX} more" in lines
    partitions = status_data(status)["partitions_out_of_sync"]
    assert isinstance(partitions, list)
    assert len(partitions) == 200


def test_cluster_without_a_quorum_has_no_controllers() -> None:
    lines = status_lines(ClusterStatus(LISTING, None, 0, []))

    assert not any("quorum" in line or "controller" in line for line in lines)


@pytest.mark.parametrize(("is_fenced", "is_in_sync"), [(False, True), (True, True), (False, False)])
def test_documented_rolling_restart_also_waits_for_a_node_without_replicas(*, is_fenced: bool, is_in_sync: bool) -> None:
    page = (Path(__file__).parents[3] / "docs" / "operations.md").read_text()
    check = re.findall(r"until odradek cluster status .*? \| (.*?); do", page)[0]
    listing = ClusterListing("some-cluster", {**LISTING.brokers, 3: broker(3, is_fenced=is_fenced)})
    incomplete = [] if is_in_sync else [(TopicPartition("orders", 0), partition(1, 1, 2))]
    output = "\n".join(status_lines(ClusterStatus(listing, QUORUM, 9, incomplete)))

    result = subprocess.run(["sh", "-c", check], input=output, text=True, check=False)

    assert (result.returncode == 0) == (is_in_sync and not is_fenced)
