"""Partitions as one names them and as they are shown; tables."""

from __future__ import annotations

import argparse

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.partition_arguments import PartitionSelection, as_data, compact, partition_selection, refuse_unusable, selected
from odradek.cli.output.table import flowing_lines, json_lines, table_lines
from odradek.cli.problems import CommandFailed
from odradek.client.connection.core.cluster import NO_LEADER, Cluster, PartitionDescription, TopicDescription


def topic(name: str, *leaders: int) -> TopicDescription:
    return TopicDescription(name, False, 0, {index: PartitionDescription(index, leader, (1,), 0) for index, leader in enumerate(leaders)})


CLUSTER = Cluster({}, {"orders": topic("orders", 1, NO_LEADER), "users": topic("users", 1), "gone": TopicDescription("gone", False, 3, {})})
ORDERS = [TopicPartition("orders", 0), TopicPartition("orders", 1)]
USERS = TopicPartition("users", 0)


@pytest.mark.parametrize(("text", "expected"), [("orders", None), ("orders:0", (0,)), ("orders:2,0", (2, 0))])
def test_topic_is_named_with_or_without_partitions(text: str, expected: tuple[int, ...] | None) -> None:
    assert partition_selection(text) == PartitionSelection("orders", expected)


@pytest.mark.parametrize("text", ["", ":0", "orders:", "orders:a", "orders:0,", "orders:-1", "orders:0:1"])
def test_malformed_partition_selection_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="is not TOPIC or TOPIC:0,1"):
        partition_selection(text)


def test_each_partition_is_selected_once() -> None:
    wanted = [partition_selection(text) for text in ("orders:1", "orders", "users:0,0", "unknown:5")]

    assert selected(wanted, CLUSTER) == [ORDERS[1], ORDERS[0], USERS, TopicPartition("unknown", 5)]


@pytest.mark.parametrize("name", ["gone", "unknown"])
def test_unknown_topic_cannot_be_selected_as_a_whole(name: str) -> None:
    with pytest.raises(CommandFailed, match=f"topic {name} does not exist .*UNKNOWN_TOPIC_OR_PARTITION 3"):
        selected([partition_selection(name)], CLUSTER)


def test_partition_has_to_exist_and_to_have_a_leader() -> None:
    refuse_unusable([ORDERS[0], USERS], CLUSTER)
    with pytest.raises(CommandFailed, match="partition orders-7, partition users-1 does not exist"):
        refuse_unusable([ORDERS[0], TopicPartition("orders", 7), TopicPartition("users", 1)], CLUSTER)
    with pytest.raises(CommandFailed, match="topic nowhere does not exist"):
        refuse_unusable([ORDERS[0], TopicPartition("nowhere", 0)], CLUSTER)
    with pytest.raises(CommandFailed, match="partition orders-1 has no leader now"):
        refuse_unusable(ORDERS, CLUSTER)


def test_partitions_are_shown_by_topic() -> None:
    shown = [USERS, ORDERS[1], ORDERS[0]]

    assert compact(shown) == "orders:0,1 users:0"
    assert compact([]) is None
    assert as_data(shown) == [{"topic": "orders", "partitions": [0, 1]}, {"topic": "users", "partitions": [0]}]


def test_table_has_numbers_on_the_right_and_dashes_for_nothing() -> None:
    rows: list[dict[str, object]] = [{"name": "a", "lag": 5, "hidden": 1}, {"name": "longer", "lag": None}, {"name": "c", "lag": 1234}]

    assert table_lines(["name", "lag"], rows) == ["name     lag", "a          5", "longer     -", "c       1234"]
    assert table_lines(["name", "lag"], []) == ["name  lag"]
    assert json_lines(rows[:1]) == ['{"name": "a", "lag": 5, "hidden": 1}']


def test_table_that_is_too_wide_is_made_narrower_step_by_step() -> None:
    rows = [{"topic": "orders", "log_end_offset": 5, "member": "consumer-1"}, {"topic": "users", "log_end_offset": 17, "member": None}]

    def shown(width: int | None) -> list[str]:
        return table_lines(["topic", "log_end_offset", "member"], rows, dispensable=["member"], width=width)

    assert shown(None) == shown(34) == ["topic   log_end_offset  member", "orders               5  consumer-1", "users               17  -"]
    assert shown(33) == ["           log", "           end", "topic   offset  member", "orders       5  consumer-1", "users       17  -"]
    assert shown(20) == [
        *("           log", "           end", "topic   offset", "orders       5", "users       17"),
        "(not shown: member; use a wider terminal or -o json)",
    ]
    assert shown(13) == [
        *("topic           orders", "log_end_offset  5", "member          consumer-1", ""),
        *("topic           users", "log_end_offset  17", "member          -"),
    ]


def test_facts_wrap_into_several_lines() -> None:
    assert flowing_lines(["state Empty", "lag 3", "members 0"]) == ["state Empty   lag 3   members 0"]
    assert flowing_lines(["state Empty", "lag 3", "members 0"], width=20) == ["state Empty   lag 3", "members 0"]
