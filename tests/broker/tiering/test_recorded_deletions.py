"""Remote segments are deleted, and the start of a tiered log advances, only for a recorded reason."""

import random
from dataclasses import replace

import pytest

from odradek.base.identifiers import Uuid
from odradek.broker.tiering.tiered_storage import UNKNOWN_TOPIC_MS
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.log.log import Log
from odradek.storage.log.retention import drop_old_segments
from odradek.storage.tiered.reconciliation import find_log_start
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.small_node import partition_record
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import LOG_PATH, PARTITION, START_MS, Shelf, batch
from tests.storage.tiered.segments import bring_to, remote_log, remote_segment

TIERED = LogConfiguration(remote_storage_enable=True, retention_ms=-1)


@pytest.fixture
def tiering():
    """Offsets 0 to 3 in one segment and one leader epoch each. All are copied, and only the last is still local."""
    small = SmallTiering(configuration=TIERED)
    for epoch in range(4):
        small.node.replay(partition_record(small.topic_id, leader=1, replicas=(1,), leader_epoch=epoch))
        small.add_segment(b"value")
    small.run_for(2 * INTERVAL_MS)
    held = log_of(small)
    held.remove_segments(list(held.segments)[:3])
    assert (held.log_start_offset, held.local_log_start_offset, stored_count(small)) == (0, 3, 4)
    yield small
    small.close()


def log_of(tiering):
    return tiering.node.partition(TOPIC).log


def stored_count(tiering):
    return sum(name.endswith(".log") for name in tiering.bucket.content)


def test_lost_leader_epochs_are_restored_from_the_remote_log_metadata(tiering):
    held = log_of(tiering)
    before = held.leader_epochs.entries
    # This is what recovery can rebuild from the local batches.
    held.leader_epochs.truncate_from_start(3)

    tiering.run_for(3 * INTERVAL_MS)

    assert (held.log_start_offset, stored_count(tiering), held.leader_epochs.entries) == (0, 4, before)


def test_missing_remote_log_metadata_does_not_move_the_log_start(tiering, caplog):
    known = dict(tiering.metadata.logs)
    tiering.metadata.logs.clear()
    tiering.run_for(3 * INTERVAL_MS)
    tiering.metadata.logs.update(known)
    tiering.run_for(3 * INTERVAL_MS)

    assert log_of(tiering).log_start_offset == 0
    assert [segment.start_offset for segment in tiering.remote.segments()] == [0, 1, 2, 3]
    assert caplog.text.count("offsets that were never deleted") == 1


def test_segments_stay_unless_deletion_on_disable_was_requested(tiering):
    tiering.set_topic_setting("remote.storage.enable", "false")

    tiering.run_for(2 * INTERVAL_MS)

    assert stored_count(tiering) == 4


def test_recorded_deletion_is_finished_after_its_reason_is_gone(tiering):
    tiering.bucket.refusal = "403"
    tiering.node.log_configuration_by_topic[TOPIC] = LogConfiguration()
    tiering.set_remote_storage(is_enabled=False)
    tiering.run_for(2 * INTERVAL_MS)
    tiering.set_topic_setting("remote.log.delete.on.disable", "false")
    tiering.bucket.refusal = None

    tiering.run_for(2 * INTERVAL_MS)

    assert stored_count(tiering) == 0


def test_segments_of_an_unknown_topic_stay_until_its_deletion_is_on_record(tiering, caplog):
    topic_id = Uuid(b"an unknown topic")
    unknown = tiering.metadata.logs[topic_id, 0] = remote_log(replace(remote_segment(1, 0, 9), topic_id=topic_id))

    tiering.run_for(UNKNOWN_TOPIC_MS + 5 * INTERVAL_MS)

    assert [segment.state for segment in unknown.segments()] == [SegmentState.COPY_FINISHED]
    assert caplog.text.count("no deletion is on record") == 1

    tiering.tiered.parts.was_topic_deleted = {topic_id}.__contains__
    tiering.run_for(2 * INTERVAL_MS)

    assert unknown.segments() == []


def test_disabling_tiering_forgets_what_was_copied(tiering):
    """Local retention may run before the next task interval after tiering is enabled again."""
    held = log_of(tiering)

    held.configuration = LogConfiguration()
    held.configuration = TIERED

    assert held.highest_remote_offset == -1


def after_power_losses(disk, configuration):
    for seed in range(20):
        crashed = disk.copy()
        crashed.crash(CrashKind.POWER, random.Random(seed))
        yield Log.open(crashed.mount(), LOG_PATH, PARTITION, configuration, Shelf().clock, recovery_point=3)


def flushed_tiered_log(disk):
    log = Shelf(TIERED, disk.mount()).log
    for epoch in range(3):
        log.append(batch("value"), epoch, START_MS)
        log.roll()
    log.high_watermark = 3
    log.flush()
    return log


def test_leader_epochs_of_remote_segments_survive_a_power_loss():
    disk = SimulatedDisk(lambda: START_MS)
    log = flushed_tiered_log(disk)
    log.remove_segments(list(log.segments)[:2])
    disk.settle()
    log.append(batch("value"), 7, START_MS)

    for recovered in after_power_losses(disk, TIERED):
        assert recovered.leader_epochs.entries[:3] == [EpochStart(epoch, epoch) for epoch in range(3)]


def test_deletion_of_records_that_were_never_copied_leaves_no_gap_after_a_power_loss():
    """The log start checkpoint is written only once a minute."""
    disk = SimulatedDisk(lambda: START_MS)
    log = flushed_tiered_log(disk)
    log.delete_records_before(2)
    assert drop_old_segments(log, START_MS, 8).segments

    for recovered in after_power_losses(disk, TIERED):
        start = find_log_start(RemoteLog(), recovered.leader_epochs, recovered.log_start_offset, recovered.local_log_start_offset)
        assert start.recorded == start.readable


def test_stale_high_watermark_checkpoint_does_not_keep_the_log_start_at_a_deleted_segment(tiering):
    """New followers could never start: they need the segment that precedes the leader's local log."""
    held = log_of(tiering)
    for segment in tiering.remote.segments()[:3]:
        bring_to(tiering.remote, segment, SegmentState.DELETE_STARTED, SegmentState.DELETE_FINISHED)
    held.high_watermark = 1

    tiering.run_for(2 * INTERVAL_MS)

    assert held.log_start_offset == 3
