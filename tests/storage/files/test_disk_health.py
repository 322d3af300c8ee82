"""A disk is too slow for replicas if a record's write and its sync take too long together."""

import pytest

from odradek.base.clock import ManualClock
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.memory_filesystem import MemoryFileSystem


@pytest.mark.parametrize(("write_ms", "sync_ms", "is_crawling"), [(1_500, 1_500, True), (1, 1_500, False), (1_900, 200, False)])
def test_disk_crawls_when_writes_and_syncs_are_slow_together(write_ms, sync_ms, is_crawling):
    clock = ManualClock()
    disk = DiskHealth("/data", MemoryFileSystem(), lambda: clock.monotonic_ms() / 1000)

    for _ in range(20):
        for duration_ms, note in ((write_ms, disk.note_write), (sync_ms, disk.note_sync)):
            started_s = disk.now_s()
            clock.advance(duration_ms)
            note(started_s)
        disk.check()

    assert disk.is_crawling == is_crawling
