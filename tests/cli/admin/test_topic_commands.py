"""`odradek topic ...` on a real node: each command, what it refuses, and how a missing replica is explained."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.problems import ExitCode
from odradek.cli.topic.isr_explanation import why_lines
from odradek.client.admin.core.missing_replicas import Cause, MissingReplica
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, PartitionDescription, TopicDescription
from tests.cli.conftest import Shell
from tests.support.cluster_work import ClusterWork


@pytest.fixture
def topic(request: pytest.FixtureRequest, work: ClusterWork, shell: Shell) -> Iterator[str]:
    """A topic of two partitions."""
    name = request.node.name.removeprefix("test_")
    work.create_topic(name, 2)
    yield name
    shell("topic", "delete", name, "--if-exists", "--yes")


def test_created_topic_is_as_asked_for(shell: Shell) -> None:
    created = shell("topic", "create", "made", "--partitions", "3", "--replication-factor", "1", "--set", "retention.ms=1000", "-o", "json")
    (described,) = shell("topic", "describe", "made", "-o", "json").rows

    assert created.rows == [{"topic": "made", "partitions": 3, "replicas": 1, "result": "created"}]
    assert described["settings"] == {"retention.ms": "1000"}
    assert described["partitions"] == [{"partition": index, "leader": 1, "replicas": [1], "in_sync": [1]} for index in range(3)]


def test_topic_that_exists_is_refused_or_left_alone(shell: Shell, topic: str) -> None:
    refused = shell("topic", "create", topic, "another-one")

    assert refused.code == ExitCode.PARTLY_DONE
    assert ["another-one", "1", "1", "created"] in refused.table
    assert f'error: topic "{topic}" cannot be created: ' in refused.err
    assert "[TOPIC_ALREADY_EXISTS 36]\n  help: --if-not-exists skips existing topics\n" in refused.err
    assert shell("topic", "create", topic, "--if-not-exists").table[1:] == [[topic, "-", "-", "exists"]]


def test_more_replicas_than_brokers_are_refused_with_the_way_out(shell: Shell, topic: str) -> None:
    created = shell("topic", "create", "large", "--replication-factor", "3")
    altered = shell("topic", "alter", topic, "--replication-factor", "3", "--yes")

    assert created.code == altered.code == ExitCode.REFUSED
    assert "[INVALID_REPLICATION_FACTOR 38]" in created.err
    assert "`odradek up --nodes 3` starts three" in created.err
    assert altered.err.startswith(f"error: {topic}: replication factor 3 is more than the 1 broker that is up\n")


def test_dry_runs_change_nothing(shell: Shell, topic: str) -> None:
    before = shell("topic", "list").out
    for words in (["create", "planned"], ["alter", topic, "--partitions", "5", "--set", "retention.ms=1"], ["delete", topic]):
        planned = shell("topic", *words, "--dry-run")
        warning = "warning: new records of a key may go to a different partition, so their order relative to older records is lost\n"
        assert (planned.code, planned.err) == (ExitCode.DONE, warning if "--partitions" in words else "")
        assert all("would" in line for line in planned.out.splitlines()[1:])

    assert shell("topic", "list").out == before


def test_partitions_and_settings_are_altered(shell: Shell, topic: str) -> None:
    shell("topic", "alter", topic, "--set", "segment.bytes=2000000", "--yes")
    altered = shell("topic", "alter", topic, "--partitions", "4", "--set", "retention.ms=9", "--unset", "segment.bytes", "--yes")
    (described,) = shell("topic", "describe", topic, "-o", "json").rows

    assert altered.table[1:] == [[topic, "retention.ms=9,", "segment.bytes", "done"], [topic, "4", "partitions", "done"]]
    assert described["settings"] == {"retention.ms": "9"}
    assert isinstance(described["partitions"], list)
    assert len(described["partitions"]) == 4


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["--partitions", "1"], "does not get 1 partitions"),
        (["--set", "retention.ms=soon"], "'soon' is not a duration"),
        (["--set", "retention.ms=-5"], "does not get retention.ms=-5"),
        (["--partitions", "0"], "'0' is not a positive integer"),
        (["--unset", "a=b"], "'a=b' is not a valid setting name"),
        ([], "nothing to change"),
    ],
)
def test_impossible_change_is_refused(shell: Shell, work: ClusterWork, words: list[str], complaint: str) -> None:
    shell("topic", "create", "fixed", "--partitions", "2", "--if-not-exists")

    result = shell("topic", "alter", "fixed", *words, "--yes")

    assert result.code in (ExitCode.REFUSED, ExitCode.WRONG_USAGE)
    assert complaint in result.err


def test_topic_that_does_not_exist_is_named(shell: Shell) -> None:
    for words in (["describe", "nowhere"], ["alter", "nowhere", "--partitions", "3", "--yes"], ["delete", "nowhere", "--yes"]):
        result = shell("topic", *words)
        assert result.code == ExitCode.REFUSED
        assert "nowhere" in result.err
        assert "[UNKNOWN_TOPIC_OR_PARTITION 3]" in result.err
    assert shell("topic", "delete", "nowhere", "--if-exists", "--yes").code == ExitCode.DONE


def test_deleted_topic_is_gone(shell: Shell, topic: str) -> None:
    assert shell("topic", "delete", topic, "--yes").table[1:] == [[topic, "2", "deleted"]]
    assert topic not in shell("topic", "list").out


def test_list_hides_the_topics_of_services_on_a_terminal(shell: Shell, work: ClusterWork, monkeypatch: pytest.MonkeyPatch) -> None:
    hidden, shown = ["_service", "lister-totals-changelog"], "prices-changelog"
    for name in (*hidden, shown):
        work.create_topic(name, 1)
    work.commit("lister", shown, {0: 0})
    monkeypatch.setattr("odradek.cli.topic.list.terminal_width", lambda: 200)

    listed = shell("topic", "list")

    assert [name for name in (*hidden, shown, "__consumer_offsets") if name in listed.out] == [shown]
    assert "internal topics; add --all" in listed.err
    for options in (["--all"], ["-o", "json"]):
        assert all(name in shell("topic", "list", *options).out for name in hidden)


def test_list_has_internal_topics_unless_told_otherwise(shell: Shell, work: ClusterWork) -> None:
    work.commit("readers", "made", {0: 0}) if "made" in shell("topic", "list").out else work.find_coordinator("readers", 0)

    assert "__consumer_offsets" in shell("topic", "list").out
    assert "__consumer_offsets" not in shell("topic", "list", "--exclude-internal").out


def test_complete_topic_needs_no_explanation(shell: Shell, topic: str) -> None:
    assert shell("topic", "describe", topic, "--why").out.endswith("every replica is in sync\n")
    assert shell("topic", "describe", "--all-topics", "--under-replicated").err == "none: every partition has all its replicas in sync\n"


def test_partition_with_fewer_replicas_than_have_to_be_in_sync_can_be_written_to() -> None:
    """Kafka's leaders ask for no more than there are."""
    partitions = {0: PartitionDescription(0, 1, (1,), 0, in_sync_ids=(1,))}

    assert why_lines(TopicDescription("orders", False, 0, partitions), [], min_in_sync=2) == ["every replica is in sync"]


def test_missing_replicas_are_explained_in_sentences() -> None:
    partitions = {
        0: PartitionDescription(0, 1, (1, 2, 3), 0, in_sync_ids=(1,)),
        1: PartitionDescription(1, NO_LEADER, (3,), 0, in_sync_ids=(3,)),
    }
    missing = [
        MissingReplica(TopicPartition("orders", 0), 2, Address("host", 9002), Cause.BEHIND, None, 1_200, 4_096),
        MissingReplica(TopicPartition("orders", 0), 3, None, Cause.BROKER_GONE, 0, 1, None),
    ]

    lines = why_lines(TopicDescription("orders", False, 0, partitions), missing, min_in_sync=2)

    assert lines[0] == "orders-0 rejects acks=all: 1 in sync, and min.insync.replicas is 2"
    assert lines[1] == (
        "orders-0 lacks replica 2 (host:9002): it does not keep up with the leader, lagging by 1,200 records or 4.0 KiB; "
        "waits for the replica to reach the end of the leader's log"
    )
    assert lines[2].startswith("orders-0 lacks replica 3: its broker is down, last seen 19")
    assert lines[2].endswith(", lagging by 1 record; waits for the broker to restart and catch up")
    assert lines[3] == "orders-1 has no leader: it is unavailable until broker 3 is back"
