"""What a plan wants next, until everything was read or is gone."""

from __future__ import annotations

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.reading_plan import DeletedMeanwhile, OffsetRange, ReadingPlan

FIRST, SECOND, EMPTY = TopicPartition("orders", 0), TopicPartition("orders", 10), TopicPartition("orders", 2)


def test_partitions_are_read_one_after_the_other_to_their_ends() -> None:
    plan = ReadingPlan({SECOND: OffsetRange(0, 5), EMPTY: OffsetRange(9, 9), FIRST: OffsetRange(3, 8)})
    wanted = []
    while (following := plan.next_fetch()) is not None:
        wanted.append(following)
        # Whole batches come, so a fetch can bring more than was wanted.
        plan.took(following[0], following[1].first + 4)

    assert wanted == [(FIRST, OffsetRange(3, 8)), (FIRST, OffsetRange(7, 8)), (SECOND, OffsetRange(0, 5)), (SECOND, OffsetRange(4, 5))]


def test_deleted_records_are_passed_over_and_named() -> None:
    plan = ReadingPlan({FIRST: OffsetRange(0, 10), SECOND: OffsetRange(0, 10)})

    assert plan.begins_at(FIRST, 4)
    assert plan.next_fetch() == (FIRST, OffsetRange(4, 10))
    assert plan.begins_at(FIRST, 20)
    assert plan.next_fetch() == (SECOND, OffsetRange(0, 10))
    assert plan.deleted == [DeletedMeanwhile(FIRST, OffsetRange(0, 4)), DeletedMeanwhile(FIRST, OffsetRange(4, 10))]


def test_partition_that_still_begins_before_what_is_wanted_has_lost_nothing() -> None:
    plan = ReadingPlan({FIRST: OffsetRange(5, 10)})

    assert not plan.begins_at(FIRST, 5)
    assert plan.deleted == []
