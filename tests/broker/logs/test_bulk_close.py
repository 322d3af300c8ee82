"""A clean stop that syncs the file system once instead of each log's files."""

import errno
import os
import random

import pytest

from odradek.base.clock import ManualClock
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.broker.logs import closer
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.meta_properties import MetaProperties, write_meta_properties
from odradek.storage.files import bulk_sync
from odradek.storage.files.filesystem import RealFileSystem, SystemCalls
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.broker.logs.test_log_closer import CLEAN, TOPIC_ID, close, reopened
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.disk_faults import FailOnce, Watch
from tests.simulator.machine.disk_operations import CHANGES, SYNCS, Operation
from tests.storage.building import START_MS, idempotent, read_values, small_segments

# The number of batches in each log: none, a flushed one, an unflushed one, and several segments.
BATCHES = (0, 1, 1, 9)


def written_logs(filesystem, path="/data", batches=BATCHES):
    filesystem.make_directories(path)
    write_meta_properties(filesystem, path, MetaProperties(cluster_id="c", node_id=1, directory_id=Uuid(b"\x01" * 16)), START_MS)
    filesystem.fsync_directory(os.path.dirname(path))
    logs = LogDirectories.open(filesystem, [path], ManualClock(START_MS), random.Random(1), node_id=1)
    for index, count in enumerate(batches):
        held = logs.create(TopicPartition("orders", index), TOPIC_ID, small_segments(300, 60))
        held.leader_epochs.assign(1, 0)
        for sequence in range(count):
            held.append(idempotent(sequence), 1, START_MS)
        if index == 1:
            held.flush()
    return logs


def files_of_logs(filesystem):
    return {
        f"{directory}/{name}": filesystem.read_bytes(f"/data/{directory}/{name}")
        for directory in filesystem.list_directories("/data")
        for name in filesystem.list_names(f"/data/{directory}")
    }


@pytest.fixture
def always_together(monkeypatch):
    monkeypatch.setattr(closer, "SYNCED_TOGETHER_MIN", 1)


def test_both_ways_of_closing_leave_the_same_files_after_a_power_loss(always_together):
    one_by_one = MemoryFileSystem()
    close(written_logs(one_by_one), threads=1)
    disk = SimulatedDisk(lambda: START_MS)

    close(written_logs(disk.mount()), threads=1)
    disk.crash(CrashKind.POWER, random.Random(1))

    assert files_of_logs(disk.mount()) == files_of_logs(one_by_one)
    checkpoint = "/data/recovery-point-offset-checkpoint"
    assert disk.mount().read_bytes(checkpoint) == one_by_one.read_bytes(checkpoint)
    assert CLEAN in disk.mount().list_names("/data")


def test_power_loss_at_any_step_leaves_a_prefix_and_never_a_clean_marker_without_all_records(always_together):
    disk = SimulatedDisk(lambda: START_MS)
    copies = []
    logs = written_logs(disk.mount(Watch(lambda operation, *_: operation in CHANGES | SYNCS and copies.append(disk.copy()))))
    expected = {held.topic_partition: read_values(held) for held in logs}
    copies.clear()

    close(logs, threads=1)

    assert len(copies) > 50
    for step, copy in enumerate([*copies, disk.copy()]):
        copy.crash(CrashKind.POWER, random.Random(step))
        is_clean = CLEAN in copy.mount().list_names("/data")
        found = {held.topic_partition: read_values(held) for held in reopened(copy.mount(), "/data")}
        assert found[TopicPartition("orders", 1)] == expected[TopicPartition("orders", 1)], step
        assert all(set(values) <= set(expected[partition]) for partition, values in found.items()), step
        assert found == expected or not is_clean, step


def test_failed_sync_advances_no_recovery_point_and_leaves_no_clean_marker(always_together):
    filesystem = SimulatedDisk(lambda: START_MS).mount(FailOnce(0, error_number=errno.EIO, only={Operation.SYNC}, under="/data/orders-2/"))
    logs = written_logs(filesystem)

    close(logs, threads=1)

    assert CLEAN not in filesystem.list_names("/data")
    assert [logs.directories[0].recovery_points()[TopicPartition("orders", index)] for index in range(4)] == [0, 1, 0, 0]


def test_number_of_fsyncs_does_not_grow_with_the_logs(tmp_path):
    synced = []
    filesystem = RealFileSystem(calls=SystemCalls(sync=synced.append))
    path = str(tmp_path / "data")
    logs = written_logs(filesystem, path, [1] * closer.SYNCED_TOGETHER_MIN)
    if not logs.directories[0].coverable([path]):
        pytest.skip("this file system cannot be synced as a whole")
    synced.clear()

    close(logs, threads=8)

    assert len(synced) < 20
    assert CLEAN in filesystem.list_names(path)
    again = reopened(filesystem, path)
    assert [held.log_end_offset for held in again] == [1] * closer.SYNCED_TOGETHER_MIN
    assert all(held.is_at_rest for held in again)
    again.release()


def test_directory_on_another_file_system_is_not_covered(tmp_path):
    lock = RealFileSystem().lock(str(tmp_path / ".lock"))
    (tmp_path / "orders-0").symlink_to("/dev")

    assert lock.coverable([str(tmp_path / "orders-0"), str(tmp_path / "missing-0")]) == set()
    lock.release()


@pytest.mark.parametrize(
    ("release", "kind", "is_trusted"),
    [
        ("6.1.0-18-amd64", "ext4", True),
        ("5.10.0", "xfs", True),
        ("5.4.0-generic", "ext4", False),
        ("6.1.0", "fuse.sshfs", False),
        ("6.1.0", "nfs4", False),
        ("unknown", "ext4", False),
    ],
)
def test_syncfs_is_trusted_only_where_it_reaches_the_disk_and_reports_errors(release, kind, is_trusted):
    table = f"21 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n36 21 8:16 / /my\\040data rw,noatime - {kind} /dev/sdb rw\n"

    assert bulk_sync.is_trusted(release, table, os.makedev(8, 16)) is is_trusted
    assert not bulk_sync.is_trusted(release, table, os.makedev(0, 44))
