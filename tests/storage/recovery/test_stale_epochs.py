"""A power loss can bring back the leader epoch checkpoint from before a truncation."""

import random

import pytest

from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.log.log import Log
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import LOG_PATH, PARTITION, START_MS, Shelf, batch


@pytest.mark.parametrize("next_epoch", [1, 2])
def test_recovered_epochs_are_those_of_the_batches(next_epoch):
    disk = SimulatedDisk(lambda: START_MS)
    shelf = Shelf(filesystem=disk.mount())
    for epoch in (1, 3):
        shelf.log.append(batch("old"), epoch, START_MS)
    shelf.log.flush()
    disk.settle()
    shelf.log.truncate_to(1)
    shelf.log.append(batch("new"), next_epoch, START_MS)
    shelf.log.segments.active.log.file().fsync()

    for seed in range(20):
        crashed = disk.copy()
        crashed.crash(CrashKind.POWER, random.Random(seed))
        log = Log.open(crashed.mount(), LOG_PATH, PARTITION, LogConfiguration(), shelf.clock, recovery_point=1)

        assert [log.leader_epochs.epoch_for_offset(offset) for offset in range(log.log_end_offset)] == [1, next_epoch], f"seed {seed}"
