"""Partition counts of internal topics, copartitioning, and incompatible topology changes."""

import re

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.streams.assignment.partitions import AssignmentError, InternalTopic, MissingSourceTopics, SubtopologyTopics, lay_out_tasks
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.assignment.topology_change import ExistingTopics, find_incompatibilities


def joining(fixed=None):
    """`a` is repartitioned twice, and then joined with `b`."""
    return [
        SubtopologyTopics(
            id=2,
            source_topics=frozenset({"b"}),
            repartition_sources={"second": InternalTopic(partition_count=fixed)},
            changelogs={"log": InternalTopic()},
            copartition_groups=(frozenset({"second", "b"}),),
        ),
        SubtopologyTopics(id=1, repartition_sources={"first": InternalTopic()}, repartition_sinks=frozenset({"second"})),
        SubtopologyTopics(id=0, source_topics=frozenset({"a"}), repartition_sinks=frozenset({"first"})),
    ]


def test_a_repartition_topic_follows_its_writer_unless_it_is_joined():
    layout = lay_out_tasks(joining(), {"a": 5, "b": 3})
    assert {name: topic.partition_count for name, topic in layout.internal_topics.items()} == {"first": 5, "second": 3, "log": 3}
    assert layout.inputs[TaskId(2, 1)] == {TopicPartition("second", 1), TopicPartition("b", 1)}
    assert layout.changelogs == {TaskId(2, index): {TopicPartition("log", index)} for index in range(3)}


def test_joined_topics_with_different_counts_are_rejected():
    with pytest.raises(AssignmentError, match="b has 3, second has 4"):
        lay_out_tasks(joining(fixed=4), {"a": 5, "b": 3})


def test_a_missing_source_topic_is_named():
    with pytest.raises(MissingSourceTopics, match="do not exist: b;"):
        lay_out_tasks(joining(), {"a": 5})


def test_a_pattern_matches_neither_named_nor_internal_topics():
    subtopologies = [
        SubtopologyTopics(id=0, source_patterns=(re.compile("x.*"),), changelogs={"x-log": InternalTopic()}),
        SubtopologyTopics(id=1, source_topics=frozenset({"x3"})),
    ]
    layout = lay_out_tasks(subtopologies, {"x1": 1, "x2": 2, "x3": 1, "x-log": 2, "y": 9})
    assert {str(task): sorted(map(str, found)) for task, found in layout.inputs.items()} == {
        "0_0": ["x1-0", "x2-0"],
        "0_1": ["x2-1"],
        "1_0": ["x3-0"],
    }


def store(number, application="shop"):
    return f"{application}-KSTREAM-AGGREGATE-STATE-STORE-{number:010}-changelog"


@pytest.mark.parametrize(
    ("needed", "existing", "problem"),
    [
        ([store(4)], ExistingTopics(frozenset({store(3)})), "no longer uses " + store(3)),
        ([store(3), store(9)], ExistingTopics(frozenset({store(3)})), None),
        ([store(3)], ExistingTopics(frozenset({store(3), store(9)})), None),
        ([store(4)], ExistingTopics(frozenset({store(3, "shop-eu")})), None),
        ([], ExistingTopics(frozenset({"shop-x-repartition"}), unprocessed={"shop-x-repartition": 7}), "7 offsets are not processed"),
        ([], ExistingTopics(frozenset({"shop-x-repartition"}), unprocessed={"shop-x-repartition": 0}), None),
        ([store(3)], ExistingTopics(frozenset({store(3)}), {store(3): "compact,delete"}), "another kind of store"),
    ],
)
def test_topology_changes(needed, existing, problem):
    found = list(find_incompatibilities("shop", dict.fromkeys(needed, InternalTopic({"cleanup.policy": "compact"})), existing))
    assert [problem in incompatibility.text for incompatibility in found] == ([] if problem is None else [True])
