"""Records that DeleteRecords has deleted do not come back, whenever the power goes after it was acknowledged."""

from __future__ import annotations

import random

import pytest

from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.log.retention import drop_old_segments
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import START_MS
from tests.storage.machine import FIRST, TOPIC_ID, Machine, append


@pytest.mark.parametrize("between", [None, CrashKind.PROCESS])
@pytest.mark.parametrize("seed", range(20))
def test_log_start_survives_a_power_cut_that_brings_removed_segments_back(seed: int, between: CrashKind | None) -> None:
    """The checkpoint may leave the log start to the name of the first segment only when the others are gone for good."""
    rng = random.Random(seed)
    disk = SimulatedDisk(lambda: START_MS)
    machine = Machine(filesystem=disk.mount())
    machine.filesystem.fsync_directory("/data")
    machine.filesystem.fsync_directory("/")
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 12)
    log.flush()
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)
    log_start_offset = log.segments.active.base_offset
    log.delete_records_before(log_start_offset)
    logs.checkpoints.write(Checkpoint.LOG_STARTS)

    assert len(drop_old_segments(log, START_MS, 8).segments) > 1
    logs.checkpoints.write(Checkpoint.LOG_STARTS)
    if between is not None:
        disk.crash(between, rng)
        machine.filesystem = disk.mount()
        logs = machine.start()
        logs.checkpoints.write(Checkpoint.LOG_STARTS)
    disk.crash(CrashKind.POWER, rng)
    machine.filesystem = disk.mount()
    found = machine.start().get(FIRST)

    assert found is not None
    assert found.log_start_offset == log_start_offset


def test_checkpoint_leaves_the_log_start_to_the_first_segment_once_its_directory_is_durable() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 12)
    log.flush()
    log.delete_records_before(log.segments.active.base_offset)
    drop_old_segments(log, START_MS, 8)

    logs.checkpoints.write(Checkpoint.LOG_STARTS)
    before = logs.directories[0].log_start_offsets()
    append(log, 1)
    log.flush()
    logs.checkpoints.write(Checkpoint.LOG_STARTS)

    assert before == {FIRST: log.log_start_offset}
    assert logs.directories[0].log_start_offsets() == {}
