"""A backlog of unflushed segments or logs is flushed with few descriptors, and a recovery point that does not advance is reported."""

from __future__ import annotations

import errno
import logging
import random
import weakref
from dataclasses import replace

import pytest

from odradek.broker.logs import housekeeping
from odradek.broker.logs.flush_watch import STALLED_AFTER_MS, FlushWatch
from odradek.broker.metrics.disks import flush_families
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.meta_properties import MetaProperties, write_meta_properties
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.broker import small_node
from tests.broker.logs.test_log_retention import Household
from tests.simulator.machine.virtual_loop import run_in_virtual_time

DESCRIPTORS_MAX = 100
# Each batch of `Household.fill` gets its own segment.
TINY = LogConfiguration(segment_bytes=200, retention_ms=-1)


class CountedFile:
    def __init__(self, disk, path, file):
        self._disk, self._path, self._file = disk, path, file

    def fsync(self):
        self._disk.synced.append(self._path)

    def __getattr__(self, name):
        return getattr(self._file, name)


class LimitedDisk:
    """A disk in memory for a process with a descriptor limit. `synced` lists the files and directories that were synced."""

    def __init__(self):
        self._disk = MemoryFileSystem()
        self._open_files = weakref.WeakSet()
        self.synced = []

    def open(self, path, *, create=False):
        if len(self._open_files) >= DESCRIPTORS_MAX:
            raise OSError(errno.EMFILE, "Too many open files", path)
        file = CountedFile(self, path, self._disk.open(path, create=create))
        self._open_files.add(file)
        return file

    def fsync(self, path):
        self.open(path).fsync()

    def fsync_directory(self, path):
        self._disk.fsync_directory(path)
        self.synced.append(path)

    def __getattr__(self, name):
        return getattr(self._disk, name)


@pytest.fixture
def disk(monkeypatch):
    limited = LimitedDisk()

    def open_directories(clock):
        limited.make_directories("/data")
        meta = MetaProperties(cluster_id="small", node_id=small_node.NODE_ID, directory_id=small_node.directory_id(0))
        write_meta_properties(limited, "/data", meta, clock.now_ms())
        return LogDirectories.open(limited, ["/data"], clock, random.Random(3), node_id=small_node.NODE_ID, open_files_max=20)

    monkeypatch.setattr(small_node, "memory_log_directories", open_directories)
    return limited


def household_with_backlog(segments_count, configuration=TINY):
    household = Household(configuration)
    household.node.create_topic("history")
    household.fill("history", segments_count)
    log = household.node.partition("history").log
    assert (len(log.segments), log.recovery_point) == (segments_count, 0)
    return household, log


def unsynced_paths(disk, segments):
    return {path for segment in segments for path in segment.paths()}.difference(disk.synced)


def test_housekeeping_flushes_a_backlog_that_exceeds_the_descriptor_limit(disk, monkeypatch):
    monkeypatch.setattr(housekeeping, "SEGMENTS_PER_FLUSH_MAX", 40, raising=False)
    household, log = household_with_backlog(150)
    household.live(1_500)
    assert log.recovery_point == 149
    assert unsynced_paths(disk, list(log.segments)[:-1]) == set()


def test_retention_flushes_a_backlog_before_it_deletes_segments(disk, monkeypatch):
    monkeypatch.setattr(housekeeping, "SEGMENTS_PER_FLUSH_MAX", 10, raising=False)
    household, log = household_with_backlog(50, replace(TINY, retention_bytes=1_000))
    run_in_virtual_time(household.clock, household.housekeeping._drop_old_segments())
    assert log.log_start_offset > 40
    assert log.recovery_point == 49


def test_close_flushes_a_backlog_that_exceeds_the_descriptor_limit(disk):
    _, log = household_with_backlog(150)
    log.close()
    assert log.recovery_point == 150
    assert unsynced_paths(disk, log.segments) == set()


def test_flush_of_batches_covers_a_backlog_that_exceeds_the_descriptor_limit(disk):
    _, log = household_with_backlog(150)
    log.begin_flush_of_batches().run()
    assert {segment.log.path for segment in log.segments} <= set(disk.synced)


def test_housekeeping_flushes_more_logs_than_the_descriptor_limit_at_its_first_attempt(disk):
    household = Household(TINY)
    household.node.create_topic("orders", 120)
    for index in range(120):
        household.fill("orders", 2, index=index)
    household.live(1_500)
    assert {log.recovery_point for log in household.node.logs} == {1}


def test_round_syncs_more_logs_than_the_descriptor_limit(disk):
    household = Household(TINY)
    household.node.create_topic("orders", 120)
    for index in range(120):
        household.fill("orders", 1, index=index)
    (journal,) = household.node.logs.journals.values()
    journal.backlog.on_waiting = lambda: None
    for log in household.node.logs:
        journal.attach(log)

    begun = journal.begin_round()
    begun.run()

    assert journal.end_round(begun)
    assert {log.tail.promised_end() for log in household.node.logs} == {1}
    assert {log.segments.active.log.path for log in household.node.logs} <= set(disk.synced)


def test_flush_makes_the_removal_durable_when_a_segment_is_removed_before_its_sync(disk):
    _, log = household_with_backlog(10)
    work = replace(log.begin_flush(), directory=None)
    log.segments.first.mark(".deleted")
    disk.synced.clear()
    work.run()
    assert log.directory in disk.synced


def test_stalled_recovery_point_is_reported_once_until_it_advances(caplog):
    caplog.set_level(logging.INFO, "odradek.broker.logs.flush_watch")
    household, log = household_with_backlog(5)
    watch = FlushWatch(household.node.logs, household.clock)

    def stalled_after(elapsed_ms):
        household.clock.advance(elapsed_ms)
        watch.check()
        ((_, samples),) = flush_families(len(watch.stalled))
        return samples[0][1]

    assert [stalled_after(0), stalled_after(STALLED_AFTER_MS - 1), stalled_after(1), stalled_after(1)] == [0, 0, 1, 1]
    # A backlog that is shrinking is not a stall.
    log.flush(2)
    assert stalled_after(STALLED_AFTER_MS) == 0
    # Neither are the unflushed records of the active segment.
    log.flush(4)
    assert [stalled_after(0), stalled_after(STALLED_AFTER_MS)] == [0, 0]
    assert [record.levelname for record in caplog.records if record.name == "odradek.broker.logs.flush_watch"] == ["WARNING", "INFO"]
