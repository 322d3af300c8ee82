"""File descriptors: the limit is raised as far as it goes, and what opens a file survives a moment without any."""

from __future__ import annotations

import errno
import os
import resource
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.base.errors import StorageFailure
from odradek.storage.errors import NoDescriptors
from odradek.storage.files.descriptors import DescriptorReserve, open_files_for, wanted_limit
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from odradek.storage.files.open_files import FileHandle, OpenFiles
from tests.simulator.machine.disk import SimulatedDisk
from tests.simulator.machine.disk_faults import FailFrom
from tests.simulator.machine.disk_operations import OPENINGS
from tests.storage.building import START_MS, Shelf, read_values

INFINITY = resource.RLIM_INFINITY


@pytest.mark.parametrize(
    ("soft", "hard", "platform", "wanted"),
    [
        (1024, 524_288, "linux", 524_288),
        (1024, 1024, "linux", 1024),
        (1024, INFINITY, "linux", INFINITY),
        (INFINITY, INFINITY, "linux", INFINITY),
        (256, INFINITY, "darwin", 10_240),
        (256, 4096, "darwin", 4096),
        (20_000, INFINITY, "darwin", 20_000),
    ],
)
def test_limit_is_raised_as_far_as_the_system_allows_and_never_lowered(soft: int, hard: int, platform: str, wanted: int) -> None:
    assert wanted_limit(soft, hard, platform) == wanted


@pytest.mark.parametrize(("limit", "files"), [(256, 128), (1024, 512), (1 << 20, 16_384), (INFINITY, 16_384), (50, 64)])
def test_half_of_the_descriptors_go_to_files_of_logs(limit: int, files: int) -> None:
    assert open_files_for(limit) == files


def without_descriptors(work: Callable[[], None]) -> None:
    """Do `work` while this process cannot get another descriptor."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    free = os.dup(0)
    os.close(free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (free, limits[1]))
    try:
        work()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.skipif(sys.platform != "linux", reason="counts on the lowest free number being the next")
def test_files_that_are_open_for_a_moment_use_the_reserve(tmp_path: Path) -> None:
    filesystem = RealFileSystem(DescriptorReserve())
    (tmp_path / "old").mkdir()

    def work() -> None:
        with pytest.raises(OSError, match="Too many open files"):
            RealFileSystem().read_bytes(f"{tmp_path}/a")
        for _ in range(20):
            filesystem.replace(f"{tmp_path}/a", b"kept", sync=True)
            assert filesystem.read_bytes(f"{tmp_path}/a") == b"kept"
            filesystem.fsync(f"{tmp_path}/a")
            assert sorted(filesystem.list_names(str(tmp_path))) == ["a", "old"]
        filesystem.remove_tree(f"{tmp_path}/old")

    without_descriptors(work)

    assert filesystem.list_directories(str(tmp_path)) == []


class CrowdedFileSystem(MemoryFileSystem):
    """Has descriptors for `files_max` files of `open_files` and no more; -1 for any number."""

    def __init__(self) -> None:
        super().__init__()
        self.files_max = -1
        self.open_files: OpenFiles | None = None

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        if self.files_max >= 0 and (self.open_files is None or len(self.open_files) >= self.files_max):
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE), path)
        return super().open(path, create=create)


def test_file_is_opened_at_the_cost_of_others_when_clients_have_taken_the_descriptors() -> None:
    filesystem = CrowdedFileSystem()
    open_files = filesystem.open_files = OpenFiles(filesystem, files_max=100)
    handles = [FileHandle(open_files, f"/{number}") for number in range(40)]
    for handle in handles:
        filesystem.open(handle.path, create=True)
    for handle in handles[:20]:
        handle.file()
    filesystem.files_max = 5

    for handle in handles[20:]:
        handle.file()
        assert len(open_files) <= 5

    filesystem.files_max = 0
    with pytest.raises(OSError, match="Too many open files"):
        handles[0].file()


def test_flush_that_found_no_descriptor_has_asked_nothing_of_the_disk_and_is_done_again() -> None:
    disk = SimulatedDisk(lambda: START_MS)
    no_descriptors = FailFrom(0, error_number=errno.EMFILE, only=OPENINGS)
    shelf = Shelf(filesystem=disk.mount())
    shelf.append("one")
    work = shelf.log.begin_flush()
    assert work is not None

    with pytest.raises(NoDescriptors) as refused:
        replace(work, filesystem=disk.mount(no_descriptors)).run()
    shelf.log.flush_failed(refused.value)

    assert not shelf.log.is_offline
    assert shelf.log.recovery_point == 0
    shelf.log.flush()
    assert (shelf.log.recovery_point, shelf.append("two")) == (1, 1)
    assert len(read_values(shelf.log)) == 2


def test_flush_that_the_disk_refused_ends_the_log() -> None:
    shelf = Shelf()
    shelf.append("one")

    shelf.log.flush_failed(StorageFailure("the disk refused"))

    assert shelf.log.is_offline
