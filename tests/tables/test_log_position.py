"""A position knows the leader epochs that were read, and moves back to where a truncated log diverges."""

from __future__ import annotations

import pytest

from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.tables.log_position import EPOCHS_MAX, EpochEnd, LogPosition


def batch(base_offset, count, epoch):
    data = bytearray(encode_batch([Record(timestamp=1, value=b"a")] * count))
    data[:8], data[12:16] = base_offset.to_bytes(8), epoch.to_bytes(4, signed=True)
    return bytes(data)


READ = LogPosition(10).after(batch(10, 10, 1) + batch(20, 10, 3) + batch(30, 10, 5), 40)


def test_position_survives_as_text_and_ignores_what_was_fetched_but_not_read() -> None:
    position = LogPosition(10).after(batch(10, 10, 1) + batch(20, 10, 3) + batch(30, 10, 5), 25)

    assert position.epochs_text == "-1:10,1:20,3:25"
    assert LogPosition.parse("25", position.epochs_text) == position
    assert LogPosition(0).after(batch(0, 5, -1), 5) == LogPosition.parse("5", "")


@pytest.mark.parametrize(
    ("leader", "next_offset", "last_epoch"),
    [
        (EpochEnd(5, 40), 40, 5),
        (EpochEnd(5, 90), 40, 5),
        (EpochEnd(-1, -1), 40, 5),
        (EpochEnd(5, 35), 35, 5),
        (EpochEnd(3, 25), 25, 3),
        # The leader has other records where the table has those of epoch 5.
        (EpochEnd(4, 90), 30, 3),
        (EpochEnd(0, 90), 10, None),
        (EpochEnd(0, 4), 4, None),
    ],
)
def test_position_moves_back_to_what_the_leader_has(leader, next_offset, last_epoch) -> None:
    position = READ.truncated(leader)

    assert (position.next_offset, position.last_epoch and position.last_epoch.epoch) == (next_offset, last_epoch)


def test_history_is_bounded() -> None:
    position = LogPosition(0).after(b"".join(batch(epoch, 1, epoch) for epoch in range(100)), 100)

    assert len(position.epochs) == EPOCHS_MAX
    assert position.truncated(EpochEnd(3, 200)) == LogPosition(100 - EPOCHS_MAX + 1, (EpochEnd(-1, 100 - EPOCHS_MAX + 1),))
