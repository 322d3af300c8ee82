"""Calls that really block, which the simulator cannot have. The test's thread is the event loop."""

import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from odradek.records.header import parse_header
from odradek.storage.errors import DiskStalled, NoRoom, StorageFailure
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.guarded_filesystem import GuardedFileSystem
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.storage.building import START_MS, Shelf, batch, small_segments, values_in
from tests.support.polling import wait_until


class Stalling:
    """Blocks the calls of one method of `target` until `resumed` is set."""

    def __init__(self, target, method):
        self._target, self._method = target, method
        self.entered, self.resumed = threading.Event(), threading.Event()

    def __getattr__(self, name):
        if name == self._method:
            return self._blocked
        return getattr(self._target, name)

    def _blocked(self, *arguments, **named):
        self.entered.set()
        self.resumed.wait()
        return getattr(self._target, self._method)(*arguments, **named)


@pytest.fixture
def stalled():
    filesystem = Stalling(MemoryFileSystem(), "write_bytes")
    filesystem.make_directories("/sick")
    disk = DiskHealth("/sick", filesystem)
    disk.isolate(60)
    yield GuardedFileSystem(filesystem, [disk]), disk
    filesystem.resumed.set()
    disk.close()


def test_change_is_rejected_without_effect_until_the_disk_responds(stalled):
    filesystem, disk = stalled
    with pytest.raises(DiskStalled):
        filesystem.write_bytes("/sick/file", b"lost", sync=False)
    filesystem.make_directories("/sick-not")

    filesystem.unguarded.resumed.set()
    wait_until(lambda: disk.check() == 0 and not disk.is_stalled)
    filesystem.make_directories("/sick/log")
    wait_until(lambda: filesystem.list_names("/sick") == ["log"])


def test_pool_thread_is_released_when_the_disk_is_given_up(stalled):
    filesystem, disk = stalled
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(filesystem.write_bytes, "/sick/checkpoint", b"", sync=True)
        filesystem.unguarded.entered.wait()
        disk.give_up(30)
        assert "has not responded for 30 s" in str(writing.exception(60))


def test_write_that_lands_after_its_rollback_is_truncated_before_the_next_one():
    shelf = Shelf(small_segments(1 << 20, 1))
    shelf.append("first")
    log, late = shelf.log, batch("late")
    file = Stalling(log.tail.file_handle.file(), "append_gathered")
    log.tail.file_handle.adopt(file)
    log.stage(late, 0, parse_header(late, 0), 1, START_MS)
    write = log.tail.begin_write()
    write.patience_s = lambda: 0.0
    thread = threading.Thread(target=write.run, daemon=True)
    thread.start()
    file.entered.wait()

    for attempt in (log.write_staged, lambda: shelf.append("rejected"), log.roll):
        with pytest.raises(NoRoom, match="does not respond"):
            attempt()
    file.resumed.set()
    thread.join()
    shelf.append("second")

    assert values_in(file.pread(1 << 20, 0)) == [(0, b"first"), (1, b"second")]


def test_interrupted_write_ends_as_a_failure():
    log, interrupted = Shelf(small_segments(1 << 20, 1)).log, batch("interrupted")
    file = Mock(wraps=log.tail.file_handle.file())
    file.append_gathered.side_effect = KeyboardInterrupt
    log.tail.file_handle.adopt(file)
    log.stage(interrupted, 0, parse_header(interrupted, 0), 1, START_MS)
    write = log.tail.begin_write()

    with pytest.raises(KeyboardInterrupt):
        write.run()

    assert write.is_over
    with pytest.raises(StorageFailure):
        log.tail.end_write()
    assert log.log_end_offset == 0
