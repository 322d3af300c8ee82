"""How much of its copy a backup keeps when a snapshot does not continue it."""

import pytest

from odradek.backup.format import START, Position
from odradek.backup.positions import align
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.standby.snapshot import TopicSnapshot

TOPIC_ID = bytes(range(16))
KEY = (TOPIC_ID, 0)
COPIED = Position(100, 3)


def topics(start, end, epoch, *, is_compacted=False):
    return {TOPIC_ID: TopicSnapshot("orders", 1, is_compacted, [PartitionPoint(start, end, end, epoch)])}


@pytest.mark.parametrize(
    ("snapshot", "divergence", "position", "truncation"),
    [
        pytest.param(topics(10, 120, 4), None, COPIED, None, id="the log has grown"),
        pytest.param(topics(110, 120, 3), None, Position(110, -1), None, id="retention has overtaken the copy"),
        pytest.param(topics(10, 95, 3), None, Position(95, 3), 95, id="the log is shorter"),
        pytest.param(topics(10, 120, 4), Position(95, 3), Position(95, 3), 95, id="the log has grown after a loss"),
        pytest.param(topics(10, 100, 4), None, Position(10, -1), 0, id="the same end in another epoch"),
        pytest.param(topics(10, 120, 4), Position(95, 2), Position(10, -1), 0, id="a whole epoch is lost"),
        pytest.param(topics(10, 120, 3, is_compacted=True), None, Position(10, -1), 0, id="the topic is now compacted"),
        pytest.param(topics(0, 0, -1), None, START, 0, id="the log is empty again"),
    ],
)
def test_copy_continues_where_the_log_still_matches(snapshot, divergence, position, truncation):
    aligned = align(topics(10, 100, 3), {KEY: COPIED}, {KEY: divergence} if divergence else {}, snapshot)

    assert aligned.positions == {KEY: position}
    assert aligned.truncations.get(KEY) == truncation


def test_compacted_log_that_has_lost_records_is_copied_again():
    aligned = align(topics(0, 100, 3, is_compacted=True), {KEY: COPIED}, {}, topics(0, 95, 3, is_compacted=True))

    assert (aligned.positions, aligned.truncations) == ({KEY: START}, {KEY: 0})


def test_deleted_records_stay_deleted_when_the_log_start_moves_back():
    aligned = align(topics(10, 100, 3), {KEY: COPIED}, {}, topics(0, 100, 3))

    assert aligned.topics == topics(10, 100, 3)
