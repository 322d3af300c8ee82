"""Recovery after an unclean shutdown verifies checksums, and a crash during or after recovery does not change its result."""

import logging
import random

import pytest

from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT, offset_name
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import LOG_PATH, START_MS, Shelf, batch, small_segments
from tests.storage.machine import FIRST, TOPIC_ID, Machine


def test_checksums_are_verified_despite_the_boot_marker_of_an_earlier_release(caplog):
    machine = Machine()
    machine.filesystem.make_directories("/proc/sys/kernel/random")
    logs = machine.start()
    for path in ("/proc/sys/kernel/random/boot_id", "/data/odradek-checked-boot"):
        machine.filesystem.write_bytes(path, b"this boot", sync=False)
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    log.append(batch("first"), 1, START_MS)
    log.append(batch("second"), 1, START_MS)
    log.segments.active.log.file().content[-2] ^= 1

    with caplog.at_level(logging.WARNING):
        logs = machine.crash_and_start(logs)

    assert logs.get(FIRST).log_end_offset == 1
    assert "corrupt batch" in caplog.text
    assert not machine.filesystem.exists("/data/odradek-checked-boot")


def test_rebuilt_leader_epochs_survive_a_second_crash():
    """The first recovery scans only the oldest and the newest segment."""
    shelf = Shelf(small_segments(500))
    for epoch in range(4):
        shelf.log.append(batch("value"), epoch, START_MS)
        shelf.log.roll()
    shelf.log.append(batch("value"), 3, START_MS)
    shelf.log.flush()
    shelf.filesystem.write_bytes(f"{LOG_PATH}/{LEADER_EPOCH_CHECKPOINT}", b"", sync=False)
    shelf.filesystem.unlink(f"{LOG_PATH}/{offset_name(0)}.index")

    shelf.open(recovery_point=5)
    log = shelf.open(recovery_point=5)

    assert log.leader_epochs.entries == [EpochStart(epoch, epoch) for epoch in range(4)]


def test_segments_that_recovery_removed_do_not_return_after_a_power_loss():
    disk = SimulatedDisk(lambda: START_MS)
    shelf = Shelf(small_segments(500), disk.mount())
    for _ in range(3):
        shelf.log.append(batch("value"), 1, START_MS)
        shelf.log.roll()
    first = f"{LOG_PATH}/{offset_name(0)}.log"
    shelf.filesystem.open(first).truncate(20)
    disk.settle()

    assert shelf.open().segments.base_offsets == [0]

    for seed in range(20):
        crashed = disk.copy()
        crashed.crash(CrashKind.POWER, random.Random(seed))
        assert [name for name in crashed.mount().list_names(LOG_PATH) if name.endswith(".log")] == [f"{offset_name(0)}.log"], seed


@pytest.mark.parametrize("is_clean", [True, False])
def test_gap_from_a_power_loss_is_found_again_until_replication_has_dealt_with_it(is_clean):
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    for _ in range(3):
        log.append(batch("value"), 1, START_MS)
        log.roll()
    machine.filesystem.open(f"{log.directory}/{offset_name(1)}.log").truncate(0)
    logs = machine.crash_and_start(logs)
    assert logs.get(FIRST).hole_offset == 1

    logs.get(FIRST).flush()
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)
    if is_clean:
        logs.close()

    assert machine.crash_and_start(logs).get(FIRST).hole_offset == 1
