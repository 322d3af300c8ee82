"""Recovery must not report a gap in a log that has lost nothing, because unclean recovery would then prefer a shorter log."""

import random
import struct
from dataclasses import replace

from odradek.broker.replicas.partition import Partition
from odradek.metadata.partition_registration import NO_LEADER
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.files.names import offset_name
from tests.broker.small_node import NODE_ID, SmallNode
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import START_MS, batch, read_values
from tests.storage.machine import FIRST, TOPIC_ID, Machine, append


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


def test_log_that_has_just_moved_to_another_directory_has_no_gap_and_keeps_its_log_start():
    machine = Machine(["/data", "/other"])
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 8)
    log.delete_records_before(log.segments.base_offsets[1] + 1)
    log.flush()
    log.remove_segments([log.segments.first])
    for checkpoint in Checkpoint:
        logs.checkpoints.write(checkpoint)
    (target,) = (directory for directory in logs.directories if directory is not logs.directory_of(FIRST))
    logs.go_on_in(target, FIRST, logs.copy_to(target, FIRST))

    recovered = machine.crash_and_start(logs).get(FIRST)

    assert (recovered.hole_offset, recovered.log_start_offset) == (None, log.log_start_offset)


def test_gap_of_an_elected_leader_does_not_hide_later_records_after_another_crash():
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    for _ in range(3):
        append(log, 1)
        log.roll()
    machine.filesystem.open(f"{log.directory}/{offset_name(1)}.log").truncate(0)
    logs = machine.crash_and_start(logs)
    log = logs.get(FIRST)
    assert log.hole_offset == 1
    node = SmallNode()
    node.create_topic("orders", replicas=(NODE_ID, 2), leader_epoch=2)
    partition = Partition(NODE_ID, "orders", 0, TOPIC_ID, log, node.purgatory)
    leaderless = replace(node.partition("orders").registration, leader=NO_LEADER)
    partition.apply(leaderless)
    partition.apply(replace(leaderless, leader=NODE_ID, leader_epoch=leaderless.leader_epoch + 1))
    log.append(batch("acknowledged"), partition.leader_epoch, START_MS)

    log = machine.crash_and_start(logs).get(FIRST)

    assert (log.hole_offset, log.log_end_offset) == (None, 4)


def test_move_to_another_directory_includes_the_batch_that_a_thread_is_writing():
    machine = Machine(["/data", "/other"])
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    log.append_as_follower(fetched(0))
    log.append_as_follower(fetched(1), is_written=False)
    log.tail.begin_write()
    (target,) = (directory for directory in logs.directories if directory is not logs.directory_of(FIRST))

    logs.go_on_in(target, FIRST, logs.copy_to(target, FIRST))
    log.append_as_follower(fetched(2))

    assert read_values(machine.crash_and_start(logs).get(FIRST)) == [(0, b"value"), (1, b"value"), (2, b"value")]
