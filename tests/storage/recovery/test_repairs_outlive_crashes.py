"""Indexes that a start makes anew below the recovery point are whole after the next crash, wherever that comes: no flush waits for them."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from odradek.base.clock import ManualClock
from odradek.records.control import ControlType
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import offset_name
from odradek.storage.log.log import Log
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.disk_faults import Watch
from tests.simulator.machine.disk_operations import CHANGES, SYNCS, Operation
from tests.storage.building import LOG_PATH, START_MS, Shelf
from tests.storage.faults.script import marker, transactional

FIRST = f"{LOG_PATH}/{offset_name(0)}"
END_OFFSET = 5
SEEDS = range(12)


def aborted_in(log: Log) -> list[tuple[int, int]]:
    return [(aborted.first_offset, aborted.last_offset) for aborted in log.aborted_transactions(0, 1 << 62)]


def flushed_log() -> tuple[SimulatedDisk, Shelf]:
    """Three segments that are all on the disk, with an aborted transaction in the first."""
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    shelf = Shelf(filesystem=disk.mount())
    shelf.append_batch(transactional(1, 0))
    shelf.append_batch(marker(ControlType.ABORT, 1))
    for value in ("second", "third"):
        shelf.log.roll()
        shelf.append(value)
    shelf.log.flush()
    disk.settle()
    return disk, shelf


def start(shelf: Shelf, filesystem: FileSystem, *, was_clean: bool = False) -> Log:
    shelf.filesystem = filesystem
    return shelf.open(recovery_point=END_OFFSET, was_clean=was_clean)


def disks_during_start(disk: SimulatedDisk, shelf: Shelf, *, was_clean: bool = False) -> list[SimulatedDisk]:
    """The disk before each operation of a start that changes it or waits for it, and behind the last."""
    disks = []

    def look(operation: Operation, path: str, size: int) -> None:
        if operation in CHANGES | SYNCS:
            disks.append(disk.copy())

    start(shelf, disk.mount(Watch(look)), was_clean=was_clean)
    return [*disks, disk.copy()]


def returned(filesystem: FileSystem) -> None:
    filesystem.rename(FIRST + ".txnindex", FIRST + ".txnindex.deleted")


def unreadable(filesystem: FileSystem) -> None:
    filesystem.write_bytes(FIRST + ".txnindex", b"\xff" * 34, sync=True)


def without_indexes(filesystem: FileSystem) -> None:
    for suffix in (".index", ".timeindex", ".txnindex"):
        filesystem.unlink(FIRST + suffix)


@pytest.mark.parametrize("kind", list(CrashKind))
@pytest.mark.parametrize("was_clean", [False, True])
@pytest.mark.parametrize("damage", [returned, unreadable, without_indexes])
def test_repair_is_done_or_done_again(damage: Callable[[FileSystem], None], was_clean: bool, kind: CrashKind) -> None:
    disk, shelf = flushed_log()
    latest = shelf.log.segments.first.max_timestamp()
    damage(shelf.filesystem)
    disk.settle()

    for number, interrupted in enumerate(disks_during_start(disk, shelf, was_clean=was_clean)):
        for seed in SEEDS:
            crashed = interrupted.copy()
            crashed.crash(kind, random.Random(seed))
            log = start(shelf, crashed.mount())

            assert aborted_in(log) == [(0, 2)], f"operation {number}, seed {seed}"
            assert log.segments.first.max_timestamp() == latest, f"operation {number}, seed {seed}"
            assert not [name for name in shelf.names() if name.endswith(".deleted")]


def test_repair_that_finds_no_room_is_done_again_by_the_next_start() -> None:
    disk, shelf = flushed_log()
    shelf.filesystem.unlink(FIRST + ".txnindex")
    shelf.filesystem.write_bytes(FIRST + ".index.deleted", b"", sync=True)
    disk.capacity_bytes = disk.used_bytes

    assert aborted_in(start(shelf, disk.mount())) == [(0, 2)]
    disk.crash(CrashKind.PROCESS, random.Random(0))

    assert aborted_in(start(shelf, disk.mount())) == [(0, 2)]


@pytest.mark.parametrize("seed", range(60))
def test_segment_whose_removal_a_start_has_finished_does_not_come_back_without_its_aborted_transactions(seed: int) -> None:
    disk, shelf = flushed_log()
    shelf.log.remove_segments([shelf.log.segments.first])
    disk.crash(CrashKind.PROCESS, random.Random(seed))
    start(shelf, disk.mount())

    disk.crash(CrashKind.POWER, random.Random(seed))
    log = start(shelf, disk.mount())

    assert aborted_in(log) == ([(0, 2)] if log.log_start_offset == 0 else []), f"seed {seed}"


@pytest.mark.parametrize("by_recovery", [False, True])
@pytest.mark.parametrize("seed", range(20))
def test_aborted_transaction_that_was_cut_off_does_not_hide_the_one_that_took_its_place(seed: int, by_recovery: bool) -> None:
    """An index without entries is none that a flush waits for."""
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    shelf = Shelf(filesystem=disk.mount())
    shelf.append_batch(transactional(1, 0))
    size = shelf.log.size
    shelf.append_batch(marker(ControlType.ABORT, 1))
    shelf.log.flush()
    disk.settle()
    if by_recovery:
        shelf.filesystem.open(FIRST + ".log").truncate(size)
        shelf.open()
    else:
        shelf.log.truncate_to(2)
    shelf.append_batch(marker(ControlType.COMMIT, 1))
    for value in ("second", "third"):
        shelf.log.roll()
        shelf.append(value)
    shelf.log.flush()

    disk.crash(CrashKind.POWER, random.Random(seed))

    assert aborted_in(start(shelf, disk.mount())) == [], f"seed {seed}"
