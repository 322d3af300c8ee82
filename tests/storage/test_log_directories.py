"""All logs of a node: identity, placement, deletion, checkpoints, clean stop, crash, failing directories."""

from __future__ import annotations

import errno
from pathlib import Path

import pytest

from odradek.base.clock import ManualClock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from tests.simulator.machine.disk import SimulatedDisk
from tests.storage.building import START_MS, batch, read_values
from tests.storage.machine import FIRST, SECOND, TOPIC_ID, Machine, append


def test_clean_stop_and_start_keep_everything_without_a_scan() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 7)
    log.delete_records_before(3)
    logs.close(broker_epoch=12)
    assert machine.filesystem.read_bytes("/data/.kafka_cleanshutdown") == b'{"version":0,"brokerEpoch":12}'
    assert machine.filesystem.read_bytes("/data/recovery-point-offset-checkpoint") == b"0\n1\norders 0 7\n"
    assert machine.filesystem.read_bytes("/data/log-start-offset-checkpoint") == b"0\n1\norders 0 3\n"
    assert machine.filesystem.read_bytes("/data/replication-offset-checkpoint") == b"0\n1\norders 0 7\n"

    again = machine.start()

    assert again.directories.previous_broker_epoch == 12
    assert not machine.filesystem.exists("/data/.kafka_cleanshutdown")
    found = again.get(FIRST)
    assert found is not None
    assert (found.log_start_offset, found.log_end_offset, found.high_watermark, found.topic_id) == (3, 7, 7, TOPIC_ID)
    assert len(read_values(found)) == 4


def test_crash_is_noticed_and_recovered_from() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 5)
    logs.checkpoints.write(Checkpoint.HIGH_WATERMARKS)
    machine.filesystem.open(log.segments.active.log.path).append(b"torn")

    again = machine.crash_and_start(logs)

    assert again.directories.previous_broker_epoch == -1
    found = again.get(FIRST)
    assert found is not None
    assert (found.log_end_offset, found.high_watermark, found.topic_id) == (5, 5, TOPIC_ID)


def test_start_that_was_given_up_leaves_the_directory_clean() -> None:
    machine = Machine()
    machine.start().close(broker_epoch=4)

    machine.look().close()

    assert machine.start().directories.previous_broker_epoch == 4


def test_new_log_goes_to_the_directory_with_the_fewest() -> None:
    machine = Machine(["/a", "/b", "/c"])
    logs = machine.start()

    for index in range(7):
        logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration)

    counts = [len(logs.logs_in(directory)) for directory in logs.directories]
    assert counts == [3, 2, 2]


def test_cordoned_directory_gets_no_new_log() -> None:
    """KIP-1066."""
    machine = Machine(["/a", "/b"])
    logs = machine.start()
    logs.directories.cordoned_paths = frozenset(["/a"])

    for index in range(3):
        logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration)

    assert [len(logs.logs_in(directory)) for directory in logs.directories] == [0, 3]


def test_deleted_log_gets_another_name_and_goes_after_its_delay() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 3)

    logs.delete_async(FIRST)

    (name,) = machine.filesystem.list_directories("/data")
    assert name.startswith("orders-0.")
    assert name.endswith("-delete")
    assert logs.get(FIRST) is None
    assert len(logs.create(FIRST, TOPIC_ID, machine.configuration).segments) == 1
    assert logs.deletions.remove_due(machine.clock.monotonic_ms() + 59_999) == 0
    assert logs.deletions.remove_due(machine.clock.monotonic_ms() + 60_000) == 1
    assert machine.filesystem.list_directories("/data") == ["orders-0"]


@pytest.mark.parametrize("jump_ms", [-86_400_000, 86_400_000])
def test_delay_of_a_deletion_is_as_long_when_the_wall_clock_is_set(jump_ms: int) -> None:
    machine = Machine()
    clock = machine.clock
    logs = machine.start()
    append(logs.create(FIRST, TOPIC_ID, machine.configuration), 3)
    logs.delete_async(FIRST)
    clock.set_wall_clock(START_MS + jump_ms)

    clock.advance(59_999)
    assert logs.deletions.remove_due(clock.monotonic_ms()) == 0
    clock.advance(1)
    assert logs.deletions.remove_due(clock.monotonic_ms()) == 1


def test_deleted_log_gives_its_room_on_the_disk_back() -> None:
    """A file that has lost its name takes its room as long as somebody has it open."""
    disk = SimulatedDisk(ManualClock(START_MS).now_ms)
    machine = Machine(filesystem=disk.mount())
    logs = machine.start()
    used_before = disk.used_bytes
    append(logs.create(FIRST, TOPIC_ID, machine.configuration), 30)
    assert disk.used_bytes > used_before + 3000

    logs.delete_async(FIRST)
    logs.deletions.remove_due(machine.clock.monotonic_ms() + 60_000)

    assert disk.used_bytes == used_before


def test_new_log_does_not_inherit_the_offsets_of_a_deleted_one_of_its_name() -> None:
    machine = Machine()
    logs = machine.start()
    former = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(former, 9)
    former.delete_records_before(7)
    former.flush()
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)
    logs.checkpoints.write(Checkpoint.LOG_STARTS)
    logs.delete_async(FIRST)
    append(logs.create(FIRST, TOPIC_ID, machine.configuration), 3)

    found = machine.crash_and_start(logs).get(FIRST)

    assert found is not None
    assert (found.log_start_offset, found.log_end_offset, found.recovery_point) == (0, 3, 0)


def test_new_log_does_not_inherit_the_offsets_of_one_that_was_deleted_before_a_crash() -> None:
    """The crash came before the checkpoints forgot the deleted log; the topic is created again only after the restart."""
    machine = Machine()
    logs = machine.start()
    former = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(former, 9)
    former.delete_records_before(7)
    for checkpoint in Checkpoint:
        logs.checkpoints.write(checkpoint)
    logs.delete_async(FIRST)

    restarted = machine.crash_and_start(logs)
    append(restarted.create(FIRST, TOPIC_ID, machine.configuration), 3)
    found = machine.crash_and_start(restarted).get(FIRST)

    assert found is not None
    assert (found.log_start_offset, found.log_end_offset, found.recovery_point, found.high_watermark) == (0, 3, 0, 0)


def test_checkpoint_that_was_overtaken_in_the_pool_is_not_written() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 9)
    log.high_watermark = 9
    log.delete_records_before(3)
    slow = logs.checkpoints.begin(Checkpoint.LOG_STARTS)
    log.delete_records_before(7)
    quick = logs.checkpoints.begin(Checkpoint.LOG_STARTS)

    for work in (quick, slow):
        work.run()
        logs.checkpoints.end(work)

    assert logs.directories[0].log_start_offsets() == {FIRST: 7}


@pytest.mark.parametrize("is_clean", [True, False])
def test_log_start_of_deleted_records_outlives_a_restart(is_clean: bool) -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    append(log, 9)
    log.delete_records_before(7)
    if is_clean:
        logs.close()
    else:
        logs.checkpoints.write(Checkpoint.LOG_STARTS)

    found = (machine.start() if is_clean else machine.crash_and_start(logs)).get(FIRST)

    assert found is not None
    assert (found.log_start_offset, found.log_end_offset) == (7, 9)
    assert [offset for offset, _ in read_values(found)] == [7, 8]


def test_deletion_that_waited_when_the_node_stopped_is_done_by_the_next() -> None:
    machine = Machine()
    logs = machine.start()
    logs.create(FIRST, TOPIC_ID, machine.configuration)
    logs.delete_async(FIRST)
    logs.close()

    again = machine.start()

    assert len(again) == 0
    assert again.deletions.remove_due(machine.clock.monotonic_ms() + 60_000) == 1
    assert machine.filesystem.list_directories("/data") == []


def test_deleted_log_takes_no_more_batches() -> None:
    machine = Machine()
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    logs.delete_async(FIRST)

    with pytest.raises(StorageFailure):
        append(log, 1)


def test_rolled_segments_are_flushed_and_checkpointed_by_the_driver() -> None:
    machine = Machine()
    logs = machine.start()
    append(logs.create(FIRST, TOPIC_ID, machine.configuration), 5)
    append(logs.create(SECOND, TOPIC_ID, machine.configuration), 1)

    for log in logs.logs_to_flush():
        log.flush(log.segments.active.base_offset)
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)

    assert logs.logs_to_flush() == []
    assert machine.filesystem.read_bytes("/data/recovery-point-offset-checkpoint") == b"0\n2\norders 0 4\norders 1 0\n"


def test_log_of_the_quorum_is_left_alone() -> None:
    machine = Machine()
    machine.filesystem.make_directories("/data/__cluster_metadata-0")

    assert len(machine.start()) == 0


class FailingFileSystem(MemoryFileSystem):
    """Refuses to write into files below one path, once it is asked to."""

    def __init__(self) -> None:
        super().__init__()
        self.failing: str | None = None

    def _check(self, path: str) -> None:
        if self.failing is not None and path.startswith(self.failing):
            raise OSError(errno.EIO, "Input/output error", path)

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        self._check(path)
        return super().open(path, create=create)

    def replace(self, path: str, data: bytes, *, sync: bool) -> None:
        self._check(path)
        super().replace(path, data, sync=sync)


def test_failing_directory_goes_offline_and_the_others_serve_on() -> None:
    filesystem = FailingFileSystem()
    machine = Machine(["/a", "/b"], filesystem)
    logs = machine.start()
    sick, healthy = (logs.create(partition, TOPIC_ID, machine.configuration) for partition in (FIRST, SECOND))
    append(sick, 2)
    filesystem.failing = "/a"

    # The segment is full: the next batch needs a new file.
    with pytest.raises(StorageFailure):
        append(sick, 1)
    with pytest.raises(StorageFailure):
        append(sick, 1)
    append(healthy, 4)
    logs.create(TopicPartition("orders", 2), TOPIC_ID, machine.configuration)
    logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)
    logs.close(broker_epoch=1)

    assert [directory.is_online for directory in logs.directories] == [False, True]
    assert (sick.is_offline, healthy.is_offline) == (True, False)
    assert len(read_values(sick)) == 2
    assert [filesystem.exists(f"{path}/.kafka_cleanshutdown") for path in ("/a", "/b")] == [False, True]


def test_directory_without_an_id_gets_one() -> None:
    machine = Machine()
    machine.filesystem.write_bytes("/data/meta.properties", b"version=1\ncluster.id=cluster\nnode.id=1\n", sync=False)

    directory_id = machine.look().directories[0].directory_id

    meta = read_meta_properties(machine.filesystem, "/data")
    assert meta is not None
    assert directory_id is not None
    assert meta.directory_id == directory_id


def test_unreadable_checkpoint_counts_as_empty() -> None:
    machine = Machine()
    logs = machine.start()
    append(logs.create(FIRST, TOPIC_ID, machine.configuration), 3)
    logs.close()
    for name in ("recovery-point-offset-checkpoint", "log-start-offset-checkpoint", "replication-offset-checkpoint"):
        machine.filesystem.write_bytes(f"/data/{name}", b"nonsense", sync=False)

    found = machine.start().get(FIRST)

    assert found is not None
    assert (found.log_start_offset, found.log_end_offset, found.high_watermark) == (0, 3, 0)


def test_few_files_are_open_however_many_logs_there_are(tmp_path: Path) -> None:
    machine = Machine([f"{tmp_path}/data"], RealFileSystem())
    logs = LogDirectories.open(machine.filesystem, machine.paths, machine.clock, machine.rng, node_id=1, open_files_max=8)
    logs.open_existing(lambda topic: LogConfiguration())
    made = [logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration) for index in range(50)]

    for turn in range(3):
        for log in made:
            log.append(batch(f"{turn}"), 1, START_MS)

    assert all([value for _, value in read_values(log)] == [b"0", b"1", b"2"] for log in made)
    logs.close()


def test_unchanged_checkpoint_is_rarely_written_but_still_reveals_a_failed_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    machine, path, written = Machine(), "/data/replication-offset-checkpoint", []
    logs = machine.start()
    log = logs.create(FIRST, TOPIC_ID, machine.configuration)
    replace = MemoryFileSystem.replace
    monkeypatch.setattr(
        MemoryFileSystem, "replace", lambda *arguments, sync: written.append(arguments[1]) or replace(*arguments, sync=sync)
    )

    def writes_in(rounds: int) -> int:
        written.clear()
        for _ in range(rounds):
            logs.checkpoints.write(Checkpoint.HIGH_WATERMARKS)
        return written.count(path)

    def fail(_: MemoryFile) -> None:
        raise OSError(errno.EIO, "Input/output error")

    assert writes_in(120) == 2
    append(log, 5)
    assert (writes_in(2), machine.filesystem.read_bytes(path)) == (1, b"0\n1\norders 0 5\n")
    machine.filesystem.unlink(path)
    assert writes_in(2) == 1
    monkeypatch.setattr(MemoryFile, "fsync", fail)
    assert (writes_in(1), logs.directories.online()) == (0, [])
