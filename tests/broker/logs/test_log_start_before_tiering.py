"""A log keeps its start if its topic becomes tiered while the node is down, and a stale checkpoint never hides remote records."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.housekeeping import LogHousekeeping
from odradek.config.broker.settings_file import load_broker_settings
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.files.checkpoint_file import FIRST_SEGMENT_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, write_offset_checkpoint
from odradek.storage.log.retention import drop_old_segments
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.virtual_loop import InlineExecutor, run_in_virtual_time
from tests.storage.building import START_MS, small_segments
from tests.storage.machine import FIRST, TOPIC_ID, Machine, append
from tests.support.node_in_process import SETTINGS

TIERED = small_segments(500, remote_storage_enable=True, local_retention_ms=0)


def start_with_log(machine):
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 12)
    log.flush()
    return logs, log


def delete_rolled_segments(logs, log):
    """Return the new log start offset, which Kafka's checkpoint omits."""
    log.delete_records_before(log.segments.active.base_offset)
    assert drop_old_segments(log, START_MS, 8).segments
    append(log, 1)
    log.flush()
    logs.checkpoints.write(Checkpoint.LOG_STARTS)
    assert logs.directory_of(FIRST).log_start_offsets() == {}
    return log.log_start_offset


def apply_retention(machine, logs, pool):
    no_partitions = SimpleNamespace(get=lambda topic, index: None)
    housekeeping = LogHousekeeping(logs, no_partitions, DynamicConfiguration(load_broker_settings(SETTINGS), 1), machine.clock, pool)
    run_in_virtual_time(machine.clock, housekeeping._drop_old_segments())


@pytest.mark.parametrize("is_clean", [True, False])
def test_log_keeps_its_start_if_its_topic_becomes_tiered_while_the_node_is_down(is_clean):
    machine = Machine()
    logs, log = start_with_log(machine)
    log_start_offset = delete_rolled_segments(logs, log)
    if is_clean:
        logs.close()
    machine.configuration = TIERED

    logs = machine.start() if is_clean else machine.crash_and_start(logs)

    assert logs.get(FIRST).log_start_offset == log_start_offset
    assert machine.crash_and_start(logs).get(FIRST).log_start_offset == log_start_offset


def test_empty_log_without_leader_epochs_keeps_its_start():
    machine = Machine()
    logs, log = start_with_log(machine)
    log.truncate_fully_and_start_at(40)
    logs.close()
    machine.configuration = TIERED

    found = machine.start().get(FIRST)

    assert (found.log_start_offset, found.log_end_offset) == (40, 40)
    assert not found.leader_epochs.is_partial


def test_log_keeps_its_start_after_a_move_to_another_directory():
    machine = Machine(["/a", "/b"])
    logs, log = start_with_log(machine)
    log_start_offset = delete_rolled_segments(logs, log)
    (target,) = (directory for directory in logs.directories if directory is not logs.directory_of(FIRST))
    copy = logs.copy_to(target, FIRST)
    logs.go_on_in(target, FIRST, copy)
    machine.configuration = TIERED

    assert machine.crash_and_start(logs).get(FIRST).log_start_offset == log_start_offset


@pytest.mark.parametrize("kind", [CrashKind.PROCESS, CrashKind.POWER])
@pytest.mark.parametrize("retention", [{"retention_bytes": 500}, {"retention_ms": 1}])
def test_crash_during_retention_leaves_no_deleted_offsets_in_the_log(kind, retention):
    disk = SimulatedDisk(lambda: START_MS)
    machine = Machine(filesystem=disk.mount())
    machine.configuration = replace(machine.configuration, **retention)
    disk.settle()
    logs, log = start_with_log(machine)
    disks = []

    class CopyingPool(InlineExecutor):
        def submit(self, function, /, *arguments):
            disks.append(disk.copy())
            return super().submit(function, *arguments)

    machine.clock.advance(1_000)
    apply_retention(machine, logs, CopyingPool())
    disks.append(disk.copy())
    log.close()
    logs.checkpoints.write(Checkpoint.LOG_STARTS)
    disks.append(disk.copy())

    machine.configuration = TIERED
    for seed, crashed in enumerate(disks):
        crashed.crash(kind, random.Random(seed))
        machine.filesystem = crashed.mount()
        found = machine.start().get(FIRST)
        assert found.log_start_offset >= found.segments.first.base_offset, f"seed {seed}"
    assert found.log_start_offset == log.log_start_offset > 0


def test_records_that_were_tiered_after_the_checkpoint_stay_in_the_log():
    machine = Machine()
    logs, log = start_with_log(machine)
    log_start_offset = delete_rolled_segments(logs, log)
    log.configuration = machine.configuration = TIERED
    append(log, 12)
    log.flush()
    log.highest_remote_offset = log.segments.active.base_offset - 1
    assert drop_old_segments(log, START_MS + 1_000, 8).segments

    found = machine.crash_and_start(logs).get(FIRST)

    assert found.log_start_offset <= log_start_offset < found.local_log_start_offset


@pytest.mark.parametrize(("stale_by", "kafka_entries"), [(-1, {}), (1, {}), (0, {FIRST: 0})])
def test_entry_from_before_apache_kafka_ran_in_the_directory_is_ignored(stale_by, kafka_entries):
    machine = Machine()
    machine.configuration = TIERED
    logs, log = start_with_log(machine)
    log.highest_remote_offset = log.segments.active.base_offset - 1
    assert drop_old_segments(log, START_MS + 1_000, 8).segments
    logs.close()
    assert not machine.filesystem.exists(f"/data/{FIRST_SEGMENT_CHECKPOINT}")
    write_offset_checkpoint(machine.filesystem, f"/data/{FIRST_SEGMENT_CHECKPOINT}", {FIRST: log.local_log_start_offset + stale_by})
    write_offset_checkpoint(machine.filesystem, f"/data/{LOG_START_OFFSET_CHECKPOINT}", kafka_entries)

    assert machine.start().get(FIRST).log_start_offset == 0


@pytest.mark.parametrize("has_crashed", [True, False])
def test_new_log_does_not_inherit_the_entry_of_a_deleted_one(has_crashed):
    machine = Machine()
    logs, log = start_with_log(machine)
    delete_rolled_segments(logs, log)
    logs.delete_async(FIRST)
    if has_crashed:
        logs = machine.crash_and_start(logs)

    logs.create(FIRST, TOPIC_ID, TIERED)

    assert logs.directories[0].first_segment_offsets() == {}
