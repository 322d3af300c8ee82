"""What recovery leaves out while the operating system runs on."""

from __future__ import annotations

import errno
import random

import pytest

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.storage.directories.checked_boot import BOOT_ID, CHECKED_BOOT
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.files.filesystem import RealFileSystem, has_hole
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from tests.storage.building import START_MS, batch, small_segments
from tests.storage.machine import Machine, everything_of, write_anything

TOPIC_ID = Uuid(bytes(range(100, 116)))
MARK = f"/data/{CHECKED_BOOT}"
# More than is read at once where headers are enough.
LARGE_BYTES = 300_000


def booted(machine: Machine, boot_id: bytes) -> None:
    machine.filesystem.make_directories(BOOT_ID.rpartition("/")[0])
    machine.filesystem.write_bytes(BOOT_ID, boot_id, sync=False)


def killed_machine(seed: int) -> Machine:
    """A node that was killed in its first boot, with something in its logs, and part of a batch behind one of them."""
    rng = random.Random(seed)
    machine = Machine()
    machine.configuration = small_segments(rng.choice([400_000, 1 << 30]))
    booted(machine, b"first")
    logs = machine.start()
    for index in range(3):
        log = logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration)
        write_anything(rng)(log)
        for size in rng.choices([10, 5_000, LARGE_BYTES], k=rng.randrange(8)):
            assert log.append(batch(rng.randbytes(size)), 9, START_MS).error_code == 0
    torn = logs.get(TopicPartition("orders", 0))
    assert torn is not None
    torn.segments.active.log.file().append(batch(bytes(LARGE_BYTES))[: rng.choice([5, 40, 70, 200_000])])
    logs.release()
    return machine


def found(machine: Machine) -> list[list[object]]:
    logs = machine.start()
    state = [everything_of(log) for log in logs]
    logs.release()
    return state


@pytest.mark.parametrize("seed", range(40))
def test_killed_node_finds_the_same_by_headers_as_by_checksums(seed: int) -> None:
    by_headers, by_checksums = killed_machine(seed), killed_machine(seed)
    booted(by_checksums, b"second")

    assert found(by_headers) == found(by_checksums)


def started_after_a_flipped_byte(machine: Machine) -> LogDirectories:
    logs = machine.start()
    log = logs.create(TopicPartition("orders", 0), TOPIC_ID, machine.configuration)
    log.append(batch("first"), 1, START_MS)
    log.append(batch("second"), 1, START_MS)
    log.segments.active.log.file().content[-2] ^= 1  # type: ignore[attr-defined]  # a file in memory
    return machine.crash_and_start(logs)


def end_of(logs: LogDirectories) -> int:
    log = logs.get(TopicPartition("orders", 0))
    assert log is not None
    return log.log_end_offset


def test_checksums_are_compared_once_a_boot() -> None:
    machine = Machine()
    booted(machine, b"first")
    logs = started_after_a_flipped_byte(machine)
    assert end_of(logs) == 2

    booted(machine, b"second")
    assert end_of(machine.crash_and_start(logs)) == 1


def test_system_that_does_not_tell_its_boot_has_everything_checked() -> None:
    assert end_of(started_after_a_flipped_byte(Machine())) == 1


def test_boot_is_noted_only_when_every_log_is_open() -> None:
    class WithoutDescriptors(MemoryFileSystem):
        is_exhausted = False

        def open(self, path: str, *, create: bool = False) -> MemoryFile:
            if self.is_exhausted and "orders-1" in path:
                raise OSError(errno.EMFILE, "too many open files")
            return super().open(path, create=create)

    filesystem = WithoutDescriptors()
    machine = Machine(filesystem=filesystem)
    booted(machine, b"first")
    logs = machine.start()
    for index in range(2):
        logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration).append(batch("one"), 1, START_MS)
    assert filesystem.read_bytes(MARK) == b"first"

    filesystem.is_exhausted = True
    logs = machine.crash_and_start(logs)
    assert not filesystem.exists(MARK), "the log that could not be opened counts as checked"

    filesystem.is_exhausted = False
    machine.crash_and_start(logs)
    assert filesystem.read_bytes(MARK) == b"first"


def test_hole_in_a_file_is_noticed(tmp_path) -> None:  # type: ignore[no-untyped-def]
    file = RealFileSystem().open(f"{tmp_path}/log", create=True)
    assert not has_hole(file)
    file.append(bytes(100_000))
    assert not has_hole(file)

    file.truncate(1 << 20)
    file.append(b"behind it")
    assert has_hole(file)
