"""`odradek transaction ...` against a whole node.

It has a transaction of `copier` that is open in orders-0, and one in orders-1 that hangs: its producer is known to no coordinator, as
after a record that came late, when the partition did not look whether there was a transaction (KIP-890).
"""

from __future__ import annotations

import time

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.problems import ExitCode
from tests.cli.conftest import Shell
from tests.support.cluster_work import ClusterWork

HANGING_PRODUCER = (4711, 3)
HOUR_MS = 3_600_000


@pytest.fixture(scope="module", autouse=True)
def transactions(work: ClusterWork) -> None:
    work.create_topic("orders", 3)
    copier = work.begin("copier")
    work.add_partitions("copier", copier, "orders", [0])
    assert work.write_in_transaction("copier", copier, "orders", 0) == ErrorCode.NONE
    done = work.begin("done")
    work.add_partitions("done", done, "orders", [2])
    assert work.write_in_transaction("done", done, "orders", 2) == ErrorCode.NONE
    work.end("done", done, is_commit=True)
    hour_ago_ms = time.time_ns() // 1_000_000 - HOUR_MS
    work.write("orders", 1, 2)
    assert work.write_in_transaction("nobody", HANGING_PRODUCER, "orders", 1, timestamp_ms=hour_ago_ms) == ErrorCode.NONE


# list


def test_list_has_a_row_for_each_transactional_id(shell: Shell) -> None:
    result = shell("transaction", "list")

    assert result.code == ExitCode.DONE
    assert result.table[0] == ["transactional_id", "coordinator_id", "producer_id", "state"]
    assert [[row[0], row[1], row[3]] for row in result.table[1:] if row[0] == "copier"] == [["copier", "1", "Ongoing"]]


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        (["--state", "Ongoing"], {"copier"}),
        (["--state", "ongoing,Dead"], {"copier"}),
        (["--transactional-id-pattern", "do.*"], {"done"}),
        (["--producer-id", "999999"], set()),
        (["--running-longer-than", "1h"], set()),
        (["--running-longer-than", "0"], {"copier"}),
        (["--state", "PrepareEpochFence"], set()),
        (["--duration-filter", "0s", "--state", "Ongoing"], {"copier"}),
    ],
)
def test_list_is_filtered(shell: Shell, filters: list[str], expected: set[str]) -> None:
    assert {row["transactional_id"] for row in shell("transaction", "list", "-o", "json", *filters).rows} == expected


def test_list_refuses_a_state_that_no_coordinator_knows(shell: Shell) -> None:
    assert shell("transaction", "list", "--state", "Wondering").code == ExitCode.WRONG_USAGE
    result = shell("transaction", "list", "--transactional-id-pattern", "(")
    assert result.code == ExitCode.REFUSED
    assert "INVALID_REGULAR_EXPRESSION 128" in result.err


# describe


def test_describe_shows_the_partitions_of_an_open_transaction(shell: Shell) -> None:
    (row,) = shell("transaction", "describe", "copier", "-o", "json").rows

    assert (row["transactional_id"], row["coordinator_id"], row["state"], row["timeout_ms"]) == ("copier", 1, "Ongoing", 60_000)
    assert row["partitions"] == [{"topic": "orders", "partitions": [0]}]
    assert isinstance(row["duration_ms"], int)
    assert 0 <= row["duration_ms"] < HOUR_MS
    assert str(row["start_time"]).endswith("Z")


def test_describe_of_an_unknown_id_is_refused_and_others_are_shown(shell: Shell) -> None:
    result = shell("transaction", "describe", "nobody", "copier")

    assert result.code == ExitCode.PARTLY_DONE
    assert [row[0] for row in result.table] == ["transactional_id", "copier"]
    assert (
        'transactional id "nobody" cannot be described: The transactional id does not exist. [TRANSACTIONAL_ID_NOT_FOUND 105]' in result.err
    )


# describe-producers


def test_producers_are_described_with_the_start_offset_of_their_transactions(shell: Shell) -> None:
    (row,) = shell("transaction", "describe-producers", "--topic", "orders", "--partition", "1", "-o", "json").rows

    assert {name: value for name, value in row.items() if name != "last_time"} == {
        "producer_id": HANGING_PRODUCER[0],
        "producer_epoch": HANGING_PRODUCER[1],
        "coordinator_epoch": None,
        "last_sequence": 0,
        "transaction_start_offset": 2,
    }


def test_producers_are_described_by_the_broker_of_broker_id(shell: Shell) -> None:
    words = ["transaction", "describe-producers", "--topic", "orders", "--partition", "1"]

    assert len(shell(*words, "--broker-id", "1").table) == 2


@pytest.mark.parametrize(
    ("topic", "partition", "missing", "help_line"),
    [
        ("nowhere", "0", "topic nowhere does not exist", "  help: `odradek topic list` shows the topics\n"),
        ("orders", "9", "partition orders-9 does not exist", ""),
    ],
)
@pytest.mark.parametrize("command", [["describe-producers"], ["abort", "--start-offset", "0", "--yes"]])
def test_unknown_topic_or_partition_is_named(
    shell: Shell, command: list[str], topic: str, partition: str, missing: str, help_line: str
) -> None:
    result = shell("transaction", *command, "--topic", topic, "--partition", partition)

    assert (result.code, result.err) == (ExitCode.REFUSED, f"error: {missing}   [UNKNOWN_TOPIC_OR_PARTITION 3]\n{help_line}")


def test_transactional_id_option_is_accepted_as_in_kafkas_tool(shell: Shell) -> None:
    words = ["transaction", "describe", "--transactional-id", "copier", "-o", "json"]

    assert [row["transactional_id"] for row in shell(*words).rows] == ["copier"]
    assert shell("transaction", "describe").code == ExitCode.WRONG_USAGE


# find-hanging, abort


def test_find_hanging_lists_transactions_that_no_coordinator_knows(shell: Shell) -> None:
    result = shell("transaction", "find-hanging", "--topic", "orders", "-o", "json")

    (row,) = result.rows
    assert (row["topic"], row["partition"], row["producer_id"], row["transaction_start_offset"]) == ("orders", 1, HANGING_PRODUCER[0], 2)
    assert isinstance(row["duration_ms"], int)
    assert row["duration_ms"] >= HOUR_MS


def test_open_transaction_of_a_coordinator_does_not_hang_however_long_it_takes(shell: Shell) -> None:
    result = shell("transaction", "find-hanging", "--topic", "orders", "--partition", "0", "--max-transaction-timeout", "0s")

    assert (result.code, len(result.table)) == (ExitCode.DONE, 1)


def test_find_hanging_by_broker_covers_all_its_replicas(shell: Shell) -> None:
    assert len(shell("transaction", "find-hanging", "--broker-id", "1", "-o", "json").rows) == 1
    assert shell("transaction", "find-hanging", "--broker-id", "1", "--max-transaction-timeout", "2h", "-o", "json").rows == []


@pytest.mark.parametrize(
    ("words", "code", "complaint"),
    [
        ([], ExitCode.WRONG_USAGE, "specify --topic or --broker-id"),
        (["--broker-id", "1", "--partition", "0"], ExitCode.WRONG_USAGE, "--partition needs --topic"),
        (["--topic", "nowhere"], ExitCode.REFUSED, "UNKNOWN_TOPIC_OR_PARTITION 3"),
        (["--topic", "orders", "--partition", "9"], ExitCode.REFUSED, "partition orders-9 does not exist"),
    ],
)
def test_impossible_search_is_refused_with_the_reason(shell: Shell, words: list[str], code: ExitCode, complaint: str) -> None:
    result = shell("transaction", "find-hanging", *words)

    assert result.code == code
    assert complaint in result.err


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["--producer-id", "1"],
        ["--start-offset", "1", "--producer-id", "1"],
        ["--producer-id", "1", "--producer-epoch", "0"],
        ["--start-offset", "1", "--coordinator-epoch", "0"],
    ],
)
def test_abort_without_a_transaction_is_wrong_usage(shell: Shell, words: list[str]) -> None:
    result = shell("transaction", "abort", "--topic", "orders", "--partition", "1", "--yes", *words)

    assert result.code == ExitCode.WRONG_USAGE
    assert "no transaction selected" in result.err


def test_abort_is_refused_when_no_transaction_is_open_there(shell: Shell) -> None:
    result = shell("transaction", "abort", "--topic", "orders", "--partition", "1", "--start-offset", "1", "--yes")

    assert result.code == ExitCode.REFUSED
    assert "no open transaction in orders-1 starts at offset 1" in result.err


def test_abort_with_an_old_epoch_is_refused(shell: Shell) -> None:
    producer = ["--producer-id", str(HANGING_PRODUCER[0]), "--producer-epoch", "1", "--coordinator-epoch", "0"]

    result = shell("transaction", "abort", "--topic", "orders", "--partition", "1", "--yes", *producer)

    assert result.code == ExitCode.REFUSED
    assert "INVALID_PRODUCER_EPOCH 47" in result.err


@pytest.mark.parametrize("by_producer", [False, True])
def test_abort_ends_a_hanging_transaction(shell: Shell, work: ClusterWork, by_producer: bool) -> None:
    topic = f"hung-{by_producer}".lower()
    work.create_topic(topic, 1)
    hour_ago_ms = time.time_ns() // 1_000_000 - HOUR_MS
    assert work.write_in_transaction("nobody", HANGING_PRODUCER, topic, 0, timestamp_ms=hour_ago_ms) == ErrorCode.NONE
    which = ["--start-offset", "0"]
    if by_producer:
        # As describe-producers prints it: a coordinator epoch of -1.
        which = ["--producer-id", "4711", "--producer-epoch", "3", "--coordinator-epoch=-1"]
    words = ["transaction", "abort", "--topic", topic, "--partition", "0", *which]

    previewed = shell(*words, "--dry-run", "-o", "json")
    assert [row["result"] for row in previewed.rows] == ["would be aborted"]
    assert len(shell("transaction", "find-hanging", "--topic", topic, "-o", "json").rows) == 1
    result = shell(*words, "--yes", "-o", "json")

    assert result.code == ExitCode.DONE
    assert result.rows == [
        {"topic": topic, "partition": 0, "producer_id": 4711, "producer_epoch": 3, "coordinator_epoch": 0, "result": "aborted"}
    ]
    assert shell("transaction", "find-hanging", "--topic", topic, "-o", "json").rows == []


# force-terminate


@pytest.mark.parametrize(
    "words",
    [["force-terminate", "{}"], ["force-terminate", "--transactional-id", "{}"], ["forceTerminateTransaction", "--transactionalId", "{}"]],
)
def test_terminated_id_has_no_transaction_and_another_epoch(shell: Shell, work: ClusterWork, words: list[str]) -> None:
    name = "-".join(words[:2]).replace("{}", "plain")
    producer = work.begin(name)
    work.add_partitions(name, producer, "orders", [2])
    command = ["transaction", *(word.format(name) for word in words)]

    previewed = shell(*command, "--dry-run", "-o", "json")
    result = shell(*command, "--yes", "-o", "json")

    assert [(row["state"], row["result"]) for row in previewed.rows] == [("Ongoing", "would be terminated")]
    (row,) = result.rows
    assert (row["transactional_id"], row["state"], row["result"]) == (name, "Ongoing", "terminated")
    assert isinstance(row["producer_epoch"], int)
    assert row["producer_epoch"] > producer[1]
    (after,) = shell("transaction", "describe", name, "-o", "json").rows
    assert (after["state"], after["partitions"]) == ("Empty", [])


def test_terminating_an_unknown_id_does_not_create_it(shell: Shell) -> None:
    result = shell("transaction", "force-terminate", "mistyped", "--yes")

    assert result.code == ExitCode.REFUSED
    assert "TRANSACTIONAL_ID_NOT_FOUND 105" in result.err
    assert shell("transaction", "force-terminate", "--yes").code == ExitCode.WRONG_USAGE
    assert shell("transaction", "force-terminate", "a", "--transactional-id", "b", "--yes").code == ExitCode.WRONG_USAGE
