"""What a recovery has cut off stays cut off, also when the power goes before anything else of that file is made durable."""

from __future__ import annotations

import random

import pytest

from odradek.base.clock import ManualClock
from odradek.storage.directories.checkpoints import Checkpoint
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import START_MS, Shelf, idempotent, read_values, small_segments
from tests.storage.machine import FIRST, TOPIC_ID, Machine, append


@pytest.mark.parametrize("between", [None, CrashKind.PROCESS])
@pytest.mark.parametrize("seed", range(40))
def test_torn_batch_does_not_come_back_behind_a_segment_that_was_durable(seed: int, between: CrashKind | None) -> None:
    """The next segment begins where the log was durable, so no flush waits for the segment before it, and no recovery scans that one."""
    rng = random.Random(seed)
    clock = ManualClock(START_MS)
    disk = SimulatedDisk(clock.now_ms)
    shelf = Shelf(small_segments(segment_bytes=800), disk.mount())
    shelf.filesystem.fsync_directory("/")
    shelf.append("durable")
    shelf.log.flush()
    shelf.append("torn" * 100)

    disk.crash(CrashKind.POWER, rng)
    shelf.filesystem = disk.mount()
    log = shelf.open(recovery_point=1)
    log.truncate_to(1)
    shelf.append("x" * 700)
    if between is not None:
        disk.crash(between, rng)
        shelf.filesystem = disk.mount()
        log = shelf.open(recovery_point=1)
    log.flush()
    disk.crash(CrashKind.POWER, rng)
    shelf.filesystem = disk.mount()
    recovered = shelf.open(recovery_point=2)

    assert [value for _, value in read_values(recovered)] == [b"durable", b"x" * 700], f"seed {seed}"


@pytest.mark.parametrize("seed", range(80))
def test_no_offset_is_there_twice_when_the_power_goes_before_the_cut_is_durable(seed: int) -> None:
    rng = random.Random(seed)
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    shelf = Shelf(small_segments(segment_bytes=800), disk.mount())
    shelf.filesystem.fsync_directory("/")
    shelf.append("durable")
    shelf.append("cut" * 100)
    shelf.log.flush()
    shelf.log.truncate_to(1)
    shelf.append("x" * 700)

    disk.crash(CrashKind.POWER, rng)
    shelf.filesystem = disk.mount()
    recovered = shelf.open(recovery_point=1)

    found = read_values(recovered)
    assert found[0] == (0, b"durable"), f"seed {seed}"
    assert [offset for offset, _ in found] == list(range(recovered.log_end_offset)), f"seed {seed}"


@pytest.mark.parametrize("seed", range(60))
def test_what_comes_behind_a_cut_below_the_recovery_point_is_looked_at_after_a_power_cut(seed: int) -> None:
    """The recovery point on the disk went back with the cut: what was flushed there before is gone, and what is there now was not."""
    rng = random.Random(seed)
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    machine = Machine(filesystem=disk.mount())
    machine.filesystem.fsync_directory("/")
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 9)
    log.flush()
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)
    log.truncate_to(2)
    append(log, 9)

    disk.crash(CrashKind.POWER, rng)
    machine.filesystem = disk.mount()
    recovered = machine.crash_and_start(logs).get(FIRST)

    assert recovered is not None
    if recovered.hole_offset is not None:
        # As a follower does.
        recovered.truncate_to(recovered.hole_offset)
    assert recovered.log_end_offset >= 2, f"seed {seed}"
    assert [offset for offset, _ in read_values(recovered)] == list(range(recovered.log_end_offset)), f"seed {seed}"


def test_what_comes_behind_a_cut_is_not_taken_for_clean_after_a_crash() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 9)
    log.flush()
    log.first_dirty_offset = 7
    logs.checkpoints.write(Checkpoint.FIRST_DIRTY_OFFSETS)
    log.truncate_to(2)
    append(log, 9)

    recovered = machine.crash_and_start(logs).get(FIRST)

    assert recovered is not None
    assert (recovered.first_dirty_offset, recovered.log_end_offset) == (2, 11)


@pytest.mark.parametrize("seed", range(40))
def test_segment_that_a_cut_has_removed_does_not_come_back_behind_the_records_that_follow_the_cut(seed: int) -> None:
    """Nothing would tell its records from the leader's: by the epochs they are those that came later."""
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    shelf = Shelf(small_segments(segment_bytes=800), disk.mount())
    shelf.filesystem.fsync_directory("/")
    for value in ("kept", "cut" * 200, "gone" * 100):
        shelf.append(value)
    shelf.log.flush()
    assert shelf.log.segments.base_offsets == [0, 2]
    shelf.log.truncate_to(1)
    shelf.append("new", leader_epoch=2)

    disk.crash(CrashKind.POWER, random.Random(seed))
    shelf.filesystem = disk.mount()

    assert [value for _, value in read_values(shelf.open(recovery_point=1))] in ([b"kept"], [b"kept", b"new"]), f"seed {seed}"


@pytest.mark.parametrize("is_whole_log", [False, True])
def test_producer_snapshot_of_truncated_records_does_not_return_after_a_power_loss(is_whole_log: bool) -> None:
    for seed in range(40):
        disk = SimulatedDisk(ManualClock(START_MS).now_ms)
        shelf = Shelf(filesystem=disk.mount())
        shelf.append("kept")
        shelf.log.append(idempotent(0, is_transactional=True), 0, START_MS)
        log = shelf.reopen_cleanly()
        disk.settle()
        if is_whole_log:
            log.truncate_fully_and_start_at(0)
        else:
            log.truncate_to(1)
        for _ in range(3):
            shelf.append("new")
        shelf.filesystem.fsync(log.segments.active.log.path)

        disk.crash(CrashKind.POWER, random.Random(seed))
        shelf.filesystem = disk.mount()
        recovered = shelf.open()
        recovered.truncate_to(2)

        assert recovered.producers.entries == {}, f"seed {seed}"
