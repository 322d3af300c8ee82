"""The log of the quorum on a disk."""

from __future__ import annotations

import random
from contextlib import suppress
from itertools import count

import pytest

from odradek.base.clock import ManualClock
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.raft.election_state import ElectionState
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.snapshot_files import SnapshotId, encode_snapshot
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.disk_faults import CrashBefore
from tests.simulator.machine.disk_operations import SYNCS, MachineCrashed

DIRECTORY = "/data/__cluster_metadata-0"


def opened(filesystem: FileSystem) -> MetadataLog:
    return MetadataLog.open(filesystem, DIRECTORY, LogConfiguration(), ManualClock(), was_clean=False)


def a_disk() -> SimulatedDisk:
    """One that has the log directory for good, and nothing in it."""
    disk = SimulatedDisk(ManualClock().now_ms)
    filesystem = disk.mount()
    filesystem.make_directories("/data")
    filesystem.fsync_directory("/")
    return disk


def a_record(offset: int, epoch: int) -> bytes:
    return encode_batch([Record(timestamp=1, value=b"x")], base_offset=offset, leader_epoch=epoch)


def test_log_begins_behind_a_snapshot_when_the_node_died_while_that_took_its_place() -> None:
    filesystem = MemoryFileSystem()
    log = opened(filesystem)
    for offset in range(3):
        log.append_fetched(a_record(offset, 1))
    snapshot = SnapshotId(120, 4)
    log.write_snapshot(snapshot, encode_snapshot([], epoch=4, last_contained_log_timestamp_ms=0, now_ms=0))

    again = opened(filesystem)

    outline = again.outline()
    assert (outline.start, outline.end, outline.snapshot) == (OffsetAndEpoch(120, 4), OffsetAndEpoch(120, 4), OffsetAndEpoch(120, 4))
    again.append_fetched(a_record(120, 5))
    assert opened(filesystem).outline().end == OffsetAndEpoch(121, 5)


@pytest.mark.parametrize("kind", CrashKind)
def test_node_that_dies_while_a_snapshot_takes_the_place_of_its_log_comes_up_again(kind: CrashKind) -> None:
    """Before each operation on the disk: the log is then the old one, or begins where the snapshot ends."""
    older, snapshot = SnapshotId(2, 1), SnapshotId(120, 4)
    whole = b"".join(encode_snapshot([], epoch=4, last_contained_log_timestamp_ms=0, now_ms=0))
    found = set()
    for at in count():
        disk = a_disk()
        log = opened(disk.mount())
        for offset in range(3):
            log.append_fetched(a_record(offset, 1))
        log.write_snapshot(older, encode_snapshot([], epoch=1, last_contained_log_timestamp_ms=0, now_ms=0))
        log.close()
        disk.settle()
        with suppress(MachineCrashed):
            again = opened(disk.mount(CrashBefore(at, under=DIRECTORY)))
            again.write_snapshot_part(snapshot, 0, whole)
            again.verify_snapshot(snapshot)
            again.install_snapshot(snapshot)
            break
        disk.crash(kind, random.Random(at))

        survivor = opened(disk.mount())
        end = survivor.outline().end
        survivor.append_fetched(a_record(end.offset, 5))

        assert survivor.outline().end == OffsetAndEpoch(end.offset + 1, 5)
        found.add(end)
    assert found == {OffsetAndEpoch(3, 1), OffsetAndEpoch(120, 4)}


@pytest.mark.parametrize("seed", range(20))
def test_vote_outlives_a_power_cut_in_the_first_moments_of_a_node(seed: int) -> None:
    disk = a_disk()
    filesystem = disk.mount()
    opened(filesystem)
    voted = ElectionState(epoch=1, leader_id=1)
    QuorumStateFile(filesystem, DIRECTORY).write(voted, 1, [1, 2, 3])

    disk.crash(CrashKind.POWER, random.Random(seed))

    assert QuorumStateFile(disk.mount(), DIRECTORY).read() == voted, f"seed {seed}"


def flush(log: MetadataLog) -> None:
    work = log.begin_flush()
    assert work is not None
    work.run()
    log.end_flush(work)


def test_commit_waits_for_the_disk_once() -> None:
    disk = a_disk()
    log = opened(disk.mount())
    log.append_fetched(a_record(0, 1))
    flush(log)
    log.append_fetched(a_record(1, 1))

    journal = disk.start_journal()
    flush(log)

    assert [step.path for step in journal if step.operation in SYNCS] == [f"{DIRECTORY}/{0:020d}.log"]


@pytest.mark.parametrize("was_clean", [False, True])
@pytest.mark.parametrize("seed", range(10))
def test_indexes_that_no_commit_waited_for_are_right_after_a_power_cut(seed: int, was_clean: bool) -> None:
    disk = a_disk()
    configuration = LogConfiguration(segment_bytes=500, index_interval_bytes=100)
    log = MetadataLog.open(disk.mount(), DIRECTORY, configuration, ManualClock(), was_clean=False)
    for offset in range(20):
        log.append_fetched(a_record(offset, 1))
        flush(log)
    if was_clean:
        log.close()
    written = disk.copy().mount()
    indexes = {name: written.read_bytes(f"{DIRECTORY}/{name}") for name in written.list_names(DIRECTORY) if name.endswith(".index")}

    disk.crash(CrashKind.POWER, random.Random(seed))
    filesystem = disk.mount()
    again = MetadataLog.open(filesystem, DIRECTORY, configuration, ManualClock(), was_clean=was_clean)

    assert [again.read_bytes(offset, 1) for offset in range(20)] == [a_record(offset, 1) for offset in range(20)]
    again.close()
    assert {name: filesystem.read_bytes(f"{DIRECTORY}/{name}") for name in indexes} == indexes


def test_repeated_part_of_a_snapshot_replaces_what_its_failed_write_has_left() -> None:
    snapshot = SnapshotId(120, 4)
    whole = b"".join(encode_snapshot([], epoch=4, last_contained_log_timestamp_ms=0, now_ms=0))
    log = opened(a_disk().mount())
    log.write_snapshot_part(snapshot, 0, whole[:20])
    log.write_snapshot_part(snapshot, 20, whole[20:30])

    log.write_snapshot_part(snapshot, 20, whole[20:])

    log.verify_snapshot(snapshot)
    log.install_snapshot(snapshot)
    assert log.read_snapshot_part(snapshot, 0, len(whole)) == (len(whole), whole)
