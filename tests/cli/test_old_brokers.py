"""Every command with Apache Kafka 2.1 and later: against a node that understands only what the brokers of a release do.

What a release has no request for is refused in a sentence that names the release that brought it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import cast

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.problems import ExitCode
from tests.cli.conftest import SETTINGS, Shell
from tests.support.cluster_work import ClusterWork, member_name
from tests.support.node_in_process import NodeInProcess
from tests.support.old_brokers import RELEASES, VersionLimiter

HANGING_PRODUCER = (4711, 3)
HOUR_MS = 3_600_000


def since(release: str, needed: str) -> bool:
    return tuple(map(int, release.split("."))) >= tuple(map(int, needed.split(".")))


@pytest.fixture(scope="module")
def limiter() -> Iterator[VersionLimiter]:
    with VersionLimiter() as limiter:
        advertised = {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{limiter.port}"}
        with NodeInProcess(SETTINGS | advertised) as node:
            limiter.node_port = node.port
            yield limiter


@pytest.fixture(scope="module")
def work(limiter: VersionLimiter) -> Iterator[ClusterWork]:
    work = ClusterWork("127.0.0.1", limiter.node_port)
    work.create_topic("orders", 3)
    work.write("orders", 0, 5)
    work.write("orders", 1, 4)
    work.join_classic("classic", "orders", [0, 1])
    work.join_consumer("modern", ["orders"], member_name(1))
    done = work.begin("done")
    work.add_partitions("done", done, "orders", [2])
    work.end("done", done, is_commit=True)
    hour_ago_ms = time.time_ns() // 1_000_000 - HOUR_MS
    assert work.write_in_transaction("nobody", HANGING_PRODUCER, "orders", 1, timestamp_ms=hour_ago_ms) == ErrorCode.NONE
    yield work
    work.close()


@pytest.fixture(params=RELEASES)
def release(request: pytest.FixtureRequest, limiter: VersionLimiter, work: ClusterWork) -> Iterator[str]:
    limiter.release = request.param
    limiter.beyond.clear()
    work.commit("idle", "orders", {0: 2, 1: 5})
    copier = work.begin("copier")
    work.add_partitions("copier", copier, "orders", [2])
    yield request.param
    assert limiter.beyond == []


@pytest.fixture
def shell(limiter: VersionLimiter, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(limiter.port, capsys)


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ([], {"idle", "classic", "modern"}),
        (["--state", "empty"], {"idle"}),
        (["--type", "classic", "--state", "Stable,Empty"], {"idle", "classic"}),
        (["--state", "Dead"], set()),
    ],
)
def test_groups_are_listed_and_chosen(release: str, shell: Shell, filters: list[str], expected: set[str]) -> None:
    rows = {str(row["group"]): row for row in shell("group", "list", "--lag", "-o", "json", *filters).rows}

    # Brokers that do not know of types have no such group; this node has one.
    never_there = set() if since(release, "3.8") else {"modern"}
    assert set(rows) - never_there == expected - never_there
    if "idle" in rows:
        assert (rows["idle"]["state"], rows["idle"]["lag"]) == ("Empty", 3)


def test_groups_are_described_with_their_offsets_and_members(release: str, shell: Shell) -> None:
    described = shell("group", "describe", "idle", "classic", "-o", "json")
    members = shell("group", "members", "classic", "-o", "json")
    unknown = shell("group", "describe", "nobody")

    assert [(row["group"], row["state"], row["lag"]) for row in described.rows] == [("idle", "Empty", 3), ("classic", "Stable", None)]
    assert [row["assignment"] for row in members.rows] == [[{"topic": "orders", "partitions": [0, 1]}]]
    assert (unknown.code, "GROUP_ID_NOT_FOUND 69" in unknown.err) == (ExitCode.REFUSED, True)


@pytest.mark.parametrize("target", [["--to-earliest"], ["--shift-by", "-2"], ["--by-duration", "1h"]])
def test_group_is_reset_and_deleted(release: str, shell: Shell, target: list[str]) -> None:
    result = shell("group", "reset-offsets", "idle", "--topic", "orders:0", *target, "--yes", "-o", "json")
    assert (result.code, [row["new_offset"] for row in result.rows]) == (ExitCode.DONE, [0])

    assert shell("group", "delete", "idle", "--yes", "-o", "json").rows == [{"group": "idle", "result": "deleted"}]


def test_offsets_are_deleted_since_kafka_2_4(release: str, shell: Shell) -> None:
    result = shell("group", "delete-offsets", "idle", "--topic", "orders:0", "--yes", "-o", "json")

    if since(release, "2.4"):
        assert (result.code, [row["partition"] for row in result.rows]) == (ExitCode.DONE, [0])
    else:
        assert result.code == ExitCode.REFUSED
        assert "does not offer OffsetDelete, which was added in Kafka 2.4" in result.err


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ([], {"copier", "done"}),
        (["--state", "Ongoing,PrepareEpochFence"], {"copier"}),
        (["--transactional-id-pattern", "do.*"], {"done"}),
        (["--running-longer-than", "0s"], {"copier"}),
        (["--running-longer-than", "1h"], set()),
    ],
)
def test_transactions_are_listed_since_kafka_3_0(release: str, shell: Shell, filters: list[str], expected: set[str]) -> None:
    # Longer than 0 ms is true from the next one on.
    time.sleep(0.002)
    result = shell("transaction", "list", "-o", "json", *filters)

    if since(release, "3.0"):
        assert {row["transactional_id"] for row in result.rows} == expected
    else:
        assert result.code == ExitCode.REFUSED
        assert "does not offer ListTransactions, which was added in Kafka 3.0" in result.err


def test_invalid_pattern_is_refused_by_old_and_new_brokers(release: str, shell: Shell) -> None:
    result = shell("transaction", "list", "--transactional-id-pattern", "(")

    assert result.code == ExitCode.REFUSED
    assert not since(release, "3.0") or "INVALID_REGULAR_EXPRESSION 128" in result.err


def test_transactions_and_producers_are_described_as_soon_as_a_release_can(release: str, shell: Shell) -> None:
    described = shell("transaction", "describe", "copier", "-o", "json")
    producers = shell("transaction", "describe-producers", "--topic", "orders", "--partition", "1", "-o", "json")
    hanging = shell("transaction", "find-hanging", "--topic", "orders", "-o", "json")

    assert [row["state"] for row in described.rows] == (["Ongoing"] if since(release, "3.0") else [])
    assert [row["producer_id"] for row in producers.rows] == ([HANGING_PRODUCER[0]] if since(release, "2.8") else [])
    assert [row["producer_id"] for row in hanging.rows] == ([HANGING_PRODUCER[0]] if since(release, "3.0") else [])
    assert since(release, "2.8") or "DescribeProducers, which was added in Kafka 2.8" in producers.err


def test_hanging_transaction_is_aborted_since_kafka_2_8(release: str, shell: Shell, work: ClusterWork) -> None:
    topic = f"hung-{release}"
    work.create_topic(topic, 1)
    assert work.write_in_transaction("nobody", HANGING_PRODUCER, topic, 0) == ErrorCode.NONE
    producer = ["--producer-id", "4711", "--producer-epoch", "3", "--coordinator-epoch", "0"]

    result = shell("transaction", "abort", "--topic", topic, "--partition", "0", *producer, "--yes", "-o", "json")

    if since(release, "2.8"):
        assert [row["result"] for row in result.rows] == ["aborted"]
    else:
        assert "WriteTxnMarkers, which was added in Kafka 2.8" in result.err


def test_transaction_is_terminated_on_every_release(release: str, shell: Shell) -> None:
    result = shell("transaction", "force-terminate", "copier", "--yes", "-o", "json")

    (row,) = result.rows
    assert (row["state"], row["result"]) == ("Ongoing" if since(release, "3.0") else None, "terminated")


def test_status_has_what_the_release_can_say(release: str, shell: Shell) -> None:
    (status,) = shell("cluster", "status", "-o", "json").rows

    assert status["quorum_leader"] == (1 if since(release, "3.3") else None)
    (node,) = cast("list[dict[str, object]]", status["nodes"])
    assert (node["node"], node["state"], node["address"]) == (1, "serves", f"127.0.0.1:{shell.port}")


def test_topics_are_created_changed_described_and_deleted(release: str, shell: Shell) -> None:
    created = shell("topic", "create", "passing", "--partitions", "1", "--replication-factor", "1")
    altered = shell("topic", "alter", "passing", "--partitions", "2", "--yes")
    (described,) = shell("topic", "describe", "passing", "--why", "-o", "json").rows
    configured = shell("topic", "alter", "passing", "--set", "retention.ms=1", "--yes")
    deleted = shell("topic", "delete", "passing", "--yes")

    assert created.code == altered.code == deleted.code == ExitCode.DONE
    assert len(cast("list[object]", described["partitions"])) == 2
    assert configured.code == (ExitCode.DONE if since(release, "2.3") else ExitCode.REFUSED)
    assert since(release, "2.3") or "does not offer IncrementalAlterConfigs, which was added in Kafka 2.3" in configured.err


def test_quorum_is_refused_by_releases_without_one(release: str, shell: Shell) -> None:
    described = shell("quorum", "describe")

    if since(release, "3.3"):
        assert (described.code, described.err) == (ExitCode.DONE, "")
    else:
        assert (described.code, described.out) == (ExitCode.REFUSED, "")
        assert "does not offer DescribeQuorum, which was added in Kafka 3.3" in described.err
