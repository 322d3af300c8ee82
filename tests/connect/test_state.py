"""Records of Kafka's three topics for Connect: read as they are, and written as Java's workers read them."""

from __future__ import annotations

import pytest

from odradek.connect.core.configs import (
    Configs,
    RestartRequest,
    TargetState,
    TaskId,
    UnreadableConfig,
    Written,
    connector_record,
    restart_record,
    target_record,
    task_records,
)
from odradek.connect.core.source_offsets import SourceOffsets, in_java_order
from odradek.connect.core.statuses import State, Status, Statuses, status_record, topic_record


def configs_of(*records: Written) -> Configs:
    configs = Configs()
    for offset, (key, value) in enumerate(records):
        configs.replay(offset, key, value)
    return configs


def test_config_records_have_the_bytes_of_kafka() -> None:
    assert [connector_record("c", {"a": "ä"}), target_record("c", TargetState.STOPPED), *task_records("c", [{"x": "1"}])] == [
        (b"connector-c", '{"properties":{"a":"ä"}}'.encode()),
        (b"target-state-c", b'{"state":"PAUSED","state.v2":"STOPPED"}'),
        (b"task-c-0", b'{"properties":{"x":"1"}}'),
        (b"commit-c", b'{"tasks":1}'),
    ]


def test_tasks_count_only_together() -> None:
    connector, (first, second, commit) = connector_record("c", {"a": "1"}), task_records("c", [{"x": "1"}, {"x": "2"}])

    assert configs_of(connector, first, second).tasks_of("c") == []
    assert configs_of(connector, first, second, commit).task_configs("c") == [{"x": "1"}, {"x": "2"}]
    broken = configs_of(connector, first, commit)
    assert broken.tasks_of("c") == []
    assert broken.inconsistent == {"c"}


def test_deletion_leaves_compaction_only_the_records_of_other_connectors() -> None:
    others = [connector_record("c-1", {}), *task_records("c-1", [{"x": "1"}])]
    restart = restart_record(RestartRequest("c", includes_tasks=True, only_failed=False))
    written = [connector_record("c", {}), *task_records("c", [{}, {}, {}]), *task_records("c", [{}]), restart, *others]

    written += configs_of(*written).deletion_records("c")

    assert [record for record in dict(written).items() if record[1] is not None] == others
    assert list(configs_of(*written).tasks) == [TaskId("c-1", 0)]
    assert configs_of(*written).deletion_records("c") == [connector_record("c", None), target_record("c", None)]


def test_nothing_is_left_of_a_connector_when_it_is_deleted() -> None:
    deleted = configs_of(connector_record("c", {"a": "1"}), *task_records("c", [{}]), connector_record("c", None), target_record("c", None))
    later = configs_of(connector_record("c", None), *task_records("c", [{}]))

    assert (deleted.connectors, deleted.tasks, deleted.task_counts) == ({}, {}, {})
    assert (later.tasks, later.task_counts) == ({}, {})


def test_restart_is_told_to_the_caller() -> None:
    request = RestartRequest("c", includes_tasks=True, only_failed=False)

    assert Configs().replay(3, *restart_record(request)) == request


@pytest.mark.parametrize("value", [b"{", b"[]", b'{"properties":1}', b"{}"])
def test_config_is_refused_when_it_means_nothing(value: bytes) -> None:
    configs = Configs()

    with pytest.raises(UnreadableConfig):
        configs.replay(4, b"connector-c", value)
    assert configs.next_offset == 5


def test_late_word_of_an_end_does_not_hide_that_a_task_runs_elsewhere() -> None:
    statuses, task = Statuses(), TaskId("c-with-dashes", 2)
    running = Status(state=State.RUNNING, worker="b:1", generation=5, version="1.0")
    late = Status(state=State.UNASSIGNED, worker="a:1", generation=4)

    assert status_record(task, running) == (
        b"status-task-c-with-dashes-2",
        b'{"state":"RUNNING","trace":null,"worker_id":"b:1","generation":5,"version":"1.0"}',
    )
    statuses.replay(*status_record(task, running))
    statuses.replay(*status_record(task, late))

    assert not statuses.may_write(task, late)
    assert statuses.tasks_of("c-with-dashes") == {2: running}


def test_topics_of_a_connector_are_remembered_until_they_are_reset() -> None:
    statuses = Statuses()
    statuses.replay(*topic_record("orders", TaskId("c", 0), 7))
    statuses.replay(*topic_record("shops", TaskId("c", 0), 7))
    statuses.replay(*topic_record("shops", TaskId("c", 0), None))

    assert statuses.topics == {"c": {"orders"}}


@pytest.mark.parametrize(
    "expected",
    [
        ("cluster", "partition", "topic"),
        ("protocol", "table"),
        ("partition", "topic", "group"),
        ("sourceClusterAlias", "targetClusterAlias"),
    ],
)
def test_fields_of_a_partition_stand_in_the_order_of_a_java_map(expected: tuple[str, ...]) -> None:
    assert tuple(in_java_order(dict.fromkeys(sorted(expected), 0))) == expected
    assert tuple(in_java_order(dict.fromkeys(sorted(expected, reverse=True), 0))) == expected


def test_offset_of_a_source_is_written_under_the_key_that_is_there() -> None:
    offsets = SourceOffsets()
    offsets.replay(b'["c",{"b":1,"a":2}]', b'{"n":1}')

    assert offsets.of("c") == [({"b": 1, "a": 2}, {"n": 1})]
    assert offsets.record("c", {"a": 2, "b": 1}, {"n": 2}) == (b'["c",{"b":1,"a":2}]', b'{"n":2}')
    offsets.replay(b'["c",{"b":1,"a":2}]', None)
    assert offsets.of("c") == []


def test_offset_of_a_known_partition_is_written_without_comparing_the_others() -> None:
    class Compared(dict):
        def __eq__(self, other: object) -> bool:
            raise AssertionError("a stored partition was compared")

    offsets = SourceOffsets({"c": {b'["c",{"file":%d}]' % number: (Compared(file=number), {}) for number in range(3)}})

    assert offsets.record("c", {"file": 2}, None) == (b'["c",{"file":2}]', None)
