"""Logs opened by what the last clean stop has written of them: the same as from their files, and only where nothing has changed."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from odradek.storage.log.log import Log
from odradek.storage.log.retention import make_way
from odradek.storage.recovery.closed_logs import CLOSED_LOGS
from tests.storage.building import START_MS, idempotent, read_values
from tests.storage.machine import Machine, append, everything_of, write_anything

TOPIC_ID = Uuid(bytes(range(100, 116)))
LINES = f"/data/{CLOSED_LOGS}"


class WatchedFileSystem(MemoryFileSystem):
    """Notes which files are looked into."""

    def __init__(self) -> None:
        super().__init__()
        self.opened: list[str] = []

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        self.opened.append(path)
        return super().open(path, create=create)

    def read_bytes(self, path: str) -> bytes:
        self.opened.append(path)
        return super().read_bytes(path)

    def looked_into(self, log: str) -> bool:
        return any(path.startswith(f"/data/{log}/") for path in self.opened)


def machine_with(*writers: Callable[[Log], object]) -> Machine:
    """A node after a clean stop, with a log for each writer."""
    machine = Machine(filesystem=WatchedFileSystem())
    logs = machine.start()
    for index, write in enumerate(writers):
        write(logs.create(TopicPartition("orders", index), TOPIC_ID, machine.configuration))
    logs.close()
    return machine


def started(machine: Machine) -> tuple[LogDirectories, WatchedFileSystem]:
    assert isinstance(machine.filesystem, WatchedFileSystem)
    machine.filesystem.opened.clear()
    return machine.start(), machine.filesystem


@pytest.mark.parametrize("seed", range(40))
def test_log_is_the_same_by_its_line_as_from_its_files(seed: int) -> None:
    rng = random.Random(seed)
    machine = machine_with(*(write_anything(rng) for _ in range(4)))

    logs, filesystem = started(machine)
    assert not any(filesystem.looked_into(f"orders-{index}") for index in range(4))
    by_line = [everything_of(log) for log in logs]
    machine.filesystem.unlink(LINES)
    logs.release()
    # As if that start had never been.
    machine.filesystem.write_bytes("/data/.kafka_cleanshutdown", b"", sync=False)

    logs, filesystem = started(machine)
    assert all(filesystem.looked_into(f"orders-{index}") for index in range(4))
    assert by_line == [everything_of(log) for log in logs], f"seed {seed}"


def test_segments_rest_until_somebody_reads_or_writes_them() -> None:
    machine = machine_with(lambda log: append(log, 8))
    logs, _ = started(machine)
    (log,) = logs

    assert log.size > 0
    assert make_way(log, START_MS) is None
    assert [segment.max_timestamp().timestamp for segment in log.segments] == [START_MS] * len(log.segments)
    assert log.read(log.log_end_offset, 1000).size == 0
    assert all(segment.is_resting for segment in log.segments)

    append(log, 1)
    assert log.segments.first.is_resting
    assert not log.segments.active.is_resting


def test_log_that_has_rested_is_found_under_a_new_name() -> None:
    machine = machine_with(lambda log: append(log, 8))
    logs, _ = started(machine)
    (log,) = logs

    modified_ms = log.segments.first.modified_ms()

    log.rename_directory("/data/elsewhere")

    assert log.segments.first.modified_ms() == modified_ms
    assert len(read_values(log)) == 8


def test_log_goes_on_where_it_was_closed() -> None:
    machine = machine_with(lambda log: log.append(idempotent(0, 2), 1, START_MS))
    logs, _ = started(machine)
    (log,) = logs

    assert log.append(idempotent(0, 2), 1, START_MS).base_offset == 0, "a batch that came again was written again"
    assert log.append(idempotent(2), 1, START_MS).base_offset == 2
    assert [value for _, value in read_values(log)] == [b"0", b"1", b"2"]


def test_after_a_crash_only_logs_that_were_written_to_are_read() -> None:
    machine = machine_with(lambda log: append(log, 3), lambda log: append(log, 3))
    logs, _ = started(machine)
    written = logs.get(TopicPartition("orders", 1))
    assert written is not None
    append(written, 2)

    logs.release()
    logs, filesystem = started(machine)

    assert [log.log_end_offset for log in logs] == [3, 5]
    assert (filesystem.looked_into("orders-0"), filesystem.looked_into("orders-1")) == (False, True)


@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex"])
def test_log_whose_file_has_changed_is_read(suffix: str) -> None:
    machine = machine_with(lambda log: append(log, 1))
    machine.filesystem.open(f"/data/orders-0/{0:020d}{suffix}").append(b"somebody was here")

    logs, filesystem = started(machine)

    assert filesystem.looked_into("orders-0")
    assert [log.log_end_offset for log in logs] == [1]


def test_log_with_another_file_in_it_is_read() -> None:
    machine = machine_with(lambda log: append(log, 1))
    machine.filesystem.write_bytes(f"/data/orders-0/{0:020d}.log.deleted", b"", sync=False)

    logs, filesystem = started(machine)

    assert filesystem.looked_into("orders-0")
    logs.close()
    assert "orders-0" in machine.filesystem.read_bytes(LINES).decode(), "what the start has removed does not keep the next from being quick"


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-1], lambda data: data.replace(b"orders", b"others"), lambda data: b"2" + data[1:], lambda _: b""]
)
def test_damaged_lines_are_no_lines(damage: Callable[[bytes], bytes]) -> None:
    machine = machine_with(lambda log: append(log, 1))
    machine.filesystem.write_bytes(LINES, damage(machine.filesystem.read_bytes(LINES)), sync=False)

    logs, filesystem = started(machine)

    assert filesystem.looked_into("orders-0")
    assert [log.log_end_offset for log in logs] == [1]
