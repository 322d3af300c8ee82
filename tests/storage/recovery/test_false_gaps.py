"""Recovery must not report a gap in a log that has lost nothing, because unclean recovery would then prefer a shorter log."""

import random
import struct

from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import START_MS, batch, read_values
from tests.storage.machine import FIRST, TOPIC_ID, Machine


def fetched(offset):
    """A batch as a follower receives it."""
    return struct.pack(">q", offset) + batch("value")[8:]


def test_follower_that_truncates_into_a_compaction_gap_and_rolls_has_no_gap():
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    log.append_as_follower(fetched(0) + fetched(9))
    log.truncate_to(5)
    log.roll()
    log.append_as_follower(fetched(5))

    log = machine.crash_and_start(logs).get(FIRST)

    assert (log.hole_offset, log.log_end_offset) == (None, 6)


def test_flushed_log_that_starts_past_offset_zero_has_no_gap_after_a_power_loss():
    disk = SimulatedDisk(lambda: START_MS)
    machine = Machine(filesystem=disk.mount())
    disk.settle()
    log = machine.start().create(FIRST, TOPIC_ID, machine.configuration)
    log.truncate_fully_and_start_at(100)
    log.append_as_follower(fetched(100))
    log.flush()

    for seed in range(20):
        crashed = disk.copy()
        crashed.crash(CrashKind.POWER, random.Random(seed))
        machine.filesystem = crashed.mount()
        log = machine.start().get(FIRST)
        assert (log.hole_offset, read_values(log)) == (None, [(100, b"value")]), seed
