"""No records are lost when a tiered log is truncated completely, or when tiering is disabled and enabled again."""

import random
from dataclasses import replace

import pytest

from odradek.broker.tiering.tiered_storage import LATE_DELETION_MS
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.log.log import Log
from odradek.storage.log.retention import drop_old_segments
from odradek.storage.tiered.expiration import expire
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering
from tests.broker.tiering.test_recorded_deletions import TIERED, flushed_tiered_log
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.building import LOG_PATH, PARTITION, START_MS, Shelf, idempotent, read_values
from tests.storage.tiered.segments import bring_to, remote_log, remote_segment
from tests.storage.tiered.test_expiration import NOW_MS, found, log_state


def test_truncation_into_the_remote_part_keeps_the_log_start():
    """After an unclean election. As the next leader, this replica would delete every remote segment below its log start."""
    log = flushed_tiered_log(SimulatedDisk(lambda: START_MS))
    log.remove_segments(list(log.segments)[:2])

    log.truncate_to(1)

    assert (log.log_start_offset, log.log_end_offset) == (0, 0)


class DiskCopies:
    """Copies the disk before each operation."""

    def __init__(self, disk):
        self.disk = disk
        self.copies = []

    def before(self, operation, path, size):
        self.copies.append(self.disk.copy())


@pytest.mark.parametrize("kind", [CrashKind.PROCESS, CrashKind.POWER])
def test_log_that_starts_after_remote_segments_never_recovers_without_their_open_transactions(kind):
    """Without the first offset of a transaction, the replica would serve its records as committed."""
    leader = Shelf(TIERED)
    leader.append_batch(idempotent(0, is_transactional=True))
    disk = SimulatedDisk(lambda: START_MS)
    steps = DiskCopies(disk)
    follower = Shelf(TIERED, disk.mount(steps))
    follower.append("old")
    disk.settle()
    steps.copies.clear()

    follower.log.begin_behind_remote(50, 0, [EpochStart(1, 0)], list(leader.log.producers.entries.values()))

    started_count = 0
    for seed, before in enumerate([*steps.copies, disk] * 5):
        crashed = before.copy()
        crashed.crash(kind, random.Random(seed))
        recovered = Log.open(crashed.mount(), LOG_PATH, PARTITION, TIERED, follower.clock)
        if recovered.log_end_offset == 50:
            started_count += 1
            recovered.high_watermark = 50
            assert recovered.last_stable_offset == 0, f"seed {seed}"
    assert started_count


@pytest.fixture
def tiering():
    small = SmallTiering(configuration=TIERED)
    small.add_segment(b"value")
    small.run_for(2 * INTERVAL_MS)
    # Another broker leads the metadata partition and deletes the segments.
    small.metadata.logs_of = lambda _: iter(())
    partition = small.node.partition(TOPIC)
    small.set_remote_storage(is_enabled=False)
    partition.configure(replace(TIERED, remote_storage_enable=False))
    small.set_remote_storage(is_enabled=True)
    partition.configure(replace(TIERED, local_retention_ms=0))
    small.run_for(2 * INTERVAL_MS)
    yield small
    small.close()


def test_local_retention_does_not_rely_on_a_copy_whose_deletion_may_be_in_flight(tiering):
    held = tiering.node.partition(TOPIC).log
    (doomed,) = tiering.remote.segments()

    drop_old_segments(held, tiering.node.clock.now_ms(), 8)
    bring_to(tiering.remote, doomed, SegmentState.DELETE_STARTED)
    tiering.run_for(3 * INTERVAL_MS)

    assert read_values(held) == [(0, b"value")]
    assert [segment.state for segment in tiering.remote.segments()] == [SegmentState.COPY_FINISHED]


def test_copy_that_was_not_deleted_counts_again_later(tiering):
    tiering.run_for(LATE_DELETION_MS + INTERVAL_MS)

    assert tiering.node.partition(TOPIC).log.highest_remote_offset == 0


def test_copies_after_an_interrupted_deletion_do_not_count_twice_against_retention_bytes():
    """The first of three segments was deleted from the store. All three are local, and together they are within the limit."""
    remote = remote_log(remote_segment(2, 100, 199, size=10), remote_segment(3, 200, 299, size=10))

    assert found(expire(remote, log_state(only_local_bytes=30, retention_bytes=35), NOW_MS)) == (None, [])


@pytest.mark.parametrize("log_start_offset", [10, 17])
def test_log_start_of_a_full_truncation_survives_a_crash_before_the_next_checkpoint(log_start_offset):
    """As the next leader, this replica would expect deleted records in the store, and no follower could start."""
    shelf = Shelf(TIERED)
    shelf.append("old")

    shelf.log.truncate_fully_and_start_at(17, log_start_offset)

    assert shelf.open().log_start_offset == log_start_offset
