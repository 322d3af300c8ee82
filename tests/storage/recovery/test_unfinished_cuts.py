"""A cut of a log has many steps, and room or descriptors can run out before each."""

from __future__ import annotations

import errno
from collections.abc import Callable, Collection
from itertools import count

import pytest

from odradek.base.clock import ManualClock
from odradek.base.errors import StorageFailure
from odradek.storage.errors import NoRoom
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.log.log import Log
from tests.simulator.machine.disk import SimulatedDisk
from tests.simulator.machine.disk_faults import FailFrom
from tests.simulator.machine.disk_operations import OPENINGS, Fault, Operation
from tests.simulator.machine.shortages import GROWING
from tests.storage.building import START_MS, Shelf, idempotent, read_values, small_segments

CUTS: dict[str, Callable[[Log], object]] = {
    "end": lambda log: log.truncate_to(9),
    "all": lambda log: log.truncate_fully_and_start_at(50),
    "behind remote": lambda log: log.begin_behind_remote(50, 40, [EpochStart(4, 40)], []),
}
SHORTAGES = {errno.ENOSPC: GROWING | {Operation.RENAME, Operation.TRUNCATE}, errno.EMFILE: OPENINGS}


class Switch:
    """The faults that hold for the moment."""

    faults: FailFrom | None = None

    def before(self, operation: Operation, path: str, size: int) -> Fault | None:
        return None if self.faults is None else self.faults.before(operation, path, size)


def filled(switch: Switch) -> Shelf:
    """Several segments and epochs of one producer; no file of them is open."""
    shelf = Shelf(small_segments(), SimulatedDisk(ManualClock(START_MS).now_ms).mount(switch))
    for sequence in range(20):
        shelf.append_batch(idempotent(sequence), leader_epoch=1 + sequence // 6)
    shelf.reopen_cleanly()
    return shelf


def stopped_at(step: int, cut: str, error_number: int, only: Collection[Operation]) -> Shelf | None:
    """A log whose cut has met the shortage at this step; None if it has fewer."""
    switch = Switch()
    shelf = filled(switch)
    switch.faults = FailFrom(step, error_number=error_number, only=only)
    try:
        CUTS[cut](shelf.log)
    except NoRoom:
        switch.faults = None
        return shelf
    return None


def state_of(log: Log) -> list[object]:
    producers = {producer_id: entry.last_sequence() for producer_id, entry in log.producers.entries.items()}
    records = read_values(log, log.segments.first.base_offset)
    return [log.log_end_offset, log.segments.base_offsets, log.leader_epochs.entries, producers, records]


def states_after(shelf: Shelf) -> list[object]:
    """As the log is, with one more record, and after a restart."""
    now = state_of(shelf.log)
    shelf.append("next", leader_epoch=9)
    return [now, state_of(shelf.log), state_of(shelf.reopen_cleanly())]


@pytest.mark.parametrize("error_number", SHORTAGES, ids=errno.errorcode.get)
@pytest.mark.parametrize("cut", CUTS)
def test_cut_that_meets_a_shortage_anywhere_ends_as_one_that_met_none(cut: str, error_number: int) -> None:
    untroubled = filled(Switch())
    CUTS[cut](untroubled.log)
    expected = states_after(untroubled)

    for step in count():
        shelf = stopped_at(step, cut, error_number, SHORTAGES[error_number])
        if shelf is None:
            break
        with pytest.raises(StorageFailure):
            shelf.append("too early", leader_epoch=9)
        shelf.log.finish_cut()
        assert states_after(shelf) == expected, f"step {step}"
    assert step > 1


def test_log_is_not_closed_in_the_middle_of_a_cut() -> None:
    shelf = stopped_at(1, "end", errno.ENOSPC, {Operation.RENAME})
    assert shelf is not None

    assert shelf.reopen_cleanly().log_end_offset == 9


def test_log_whose_disk_has_failed_meanwhile_does_not_come_back() -> None:
    shelf = stopped_at(1, "end", errno.ENOSPC, {Operation.RENAME})
    assert shelf is not None

    shelf.log.go_offline()
    shelf.log.finish_cut()

    assert shelf.log.is_offline


def test_fsync_that_finds_no_room_is_a_failure_of_the_disk() -> None:
    switch = Switch()
    log = filled(switch).log
    switch.faults = FailFrom(0, error_number=errno.ENOSPC, only={Operation.SYNC})

    with pytest.raises(StorageFailure):
        log.truncate_to(9)

    assert (log.is_offline, log.is_half_cut) == (True, False)
