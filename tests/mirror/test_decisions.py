"""What a mirror decides: names, settings, and the place of a group in a copy."""

from __future__ import annotations

import random

import pytest

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run, runs_of
from odradek.mirror.core.flow import EVERYTHING, SETTINGS_EXCLUDED, SETTINGS_EXCLUDED_DEFAULT, expressions
from odradek.mirror.core.internal_records import place_key, place_value, read_place, read_run, read_run_key, run_key, run_value
from odradek.mirror.core.topic_changes import TopicChanges, TopicState, topic_changes
from odradek.mirror.core.topic_names import Choice, Naming, is_selected
from tests.sampling import random_seed


@pytest.mark.parametrize(
    ("topic", "copy", "same_name"),
    [
        ("orders", "east.orders", "orders"),
        ("north.orders", "east.north.orders", "north.orders"),
        # It came from there, directly or through others.
        ("west.orders", None, "west.orders"),
        ("north.west.orders", None, "north.west.orders"),
        ("west", "east.west", "west"),
        # Heartbeats have their cluster's name always.
        ("heartbeats", "east.heartbeats", "east.heartbeats"),
        ("west.heartbeats", None, None),
        ("__consumer_offsets", None, None),
        (".hidden", None, None),
        ("mm2-offset-syncs.west.internal", None, None),
        ("north.checkpoints.internal", None, None),
    ],
)
def test_topics_are_named_and_chosen_by_both_policies(topic: str, copy: str | None, same_name: str | None) -> None:
    for expected, keeps_names in ((copy, False), (same_name, True)):
        naming = Naming("east", "west", keeps_names=keeps_names)

        is_copied = is_selected(topic, EVERYTHING, naming) and not naming.came_through_target(topic)
        assert (naming.in_target(topic) if is_copied else None) == expected


def test_a_choice_takes_whole_names_that_are_not_excluded() -> None:
    choice = Choice(expressions(r"orders, pay.*"), expressions(r".*\.test"))

    assert [name for name in ("orders", "orders2", "payments", "pay.test", "") if choice.takes(name)] == ["orders", "payments"]


def test_the_target_is_made_like_the_source() -> None:
    wanted = {
        "new": TopicState(3, {"retention.ms": "1", "min.insync.replicas": "2"}),
        "grown": TopicState(4, {"retention.ms": "1"}),
        "same": TopicState(1, {"retention.ms": "1"}),
    }
    existing = {"grown": TopicState(2, {"segment.ms": "5"}), "same": TopicState(2, {"retention.ms": "1", "min.insync.replicas": "3"})}

    assert topic_changes(wanted, existing, is_excluded=Choice(expressions(SETTINGS_EXCLUDED)).takes, replication_factor=2) == TopicChanges(
        new={"new": NewTopic(3, 2, {"retention.ms": "1"})},
        partition_counts={"grown": 4},
        settings={"grown": {"retention.ms": "1", "segment.ms": None}},
    )


def test_every_committed_offset_has_its_exact_place_in_the_copy() -> None:
    seed = random_seed()
    print(f"seed {seed}")
    rng = random.Random(seed)
    source = copy = 0
    offsets: list[tuple[int, int]] = []
    known = CopiedOffsets()
    for _ in range(50):
        part = []
        for _ in range(rng.randrange(1, 9)):
            source += rng.choice((0, 0, 0, 1, 5))
            part.append((source, copy))
            source, copy = source + 1, copy + 1
        # The marker at the end of a transaction.
        copy += 1
        offsets += part
        assert known.add(([Run(0, 0, 0)] if not known.runs and part[0][0] else []) + runs_of(part)) == []

    for committed in range(source + 3):
        # A place is right if the next record from there on is the first that was not read; markers do not count.
        place = known.translated(committed)
        assert place is not None
        following = [pair for pair in offsets if pair[1] >= place]
        assert following == [pair for pair in offsets if pair[0] >= committed]

    for committed in range(copy + 3):
        place = known.translated_back(committed)
        assert place is not None
        assert [pair for pair in offsets if pair[0] >= place] == [pair for pair in offsets if pair[1] >= committed]


def test_a_place_is_never_too_late_when_runs_were_given_up() -> None:
    exact = [Run(number * 10, number * 5, 4) for number in range(100)]
    known = CopiedOffsets(runs_max=20)
    dropped = [one for run in exact for one in known.add([run])]

    assert len(known.runs) <= 20
    assert sorted([*known.runs, *dropped]) == exact
    full = CopiedOffsets(exact)
    for committed in range(1_005):
        place, right = known.translated(committed), full.translated(committed)
        assert place is not None
        assert right is not None
        assert place <= right
        back, right_back = known.translated_back(committed), full.translated_back(committed)
        assert back is not None
        assert right_back is not None
        assert back <= right_back
    assert known.translated(995) == full.translated(995)


def test_a_topic_that_was_created_again_has_nothing_of_the_old_one() -> None:
    known = CopiedOffsets([Run(0, 0, 5), Run(7, 6, 5)])

    assert known.add([Run(0, 20, 3)]) == [Run(7, 6, 5)]
    assert (known.translated(2), known.translated(8)) == (22, 23)
    assert CopiedOffsets([Run(5, 0, 1)]).translated(4) is None


def test_places_are_those_of_mirror_maker() -> None:
    partition = TopicPartition("orders", 3)
    key = b'["MirrorSourceConnector",{"cluster":"east","partition":3,"topic":"orders"}]'

    assert (place_key("east", partition), place_value(41)) == (key, b'{"offset":41}')
    assert read_place(key, b'{"offset":41}', "east") == (partition, 41)
    assert read_place(key, None, "east") == (partition, None)
    assert [read_place(other, b"{}", "east") for other in (b"", b"[1]", key.replace(b"east", b"north"))] == [None, None, None]


def test_runs_are_read_as_they_were_written() -> None:
    partition, run = TopicPartition("Bücher", 3), Run(1 << 40, 5, 7)

    assert read_run_key(run_key(partition, run)) == (partition, run.source)
    assert read_run(run.source, run_value(run)) == run
    for damaged in (b"", b"\x00\x09short", run_key(partition, run)[:-1]):
        with pytest.raises(CorruptRecords):
            read_run_key(damaged)


def test_schema_validation_is_not_replicated_by_default():
    names = ["confluent.value.schema.validation", "confluent.key.subject.name.strategy", "confluent.schema.validation.context.name"]
    assert list(filter(SETTINGS_EXCLUDED_DEFAULT.takes, [*names, "retention.ms"])) == names
