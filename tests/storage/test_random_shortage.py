"""A log on a disk that is full now and then, beside one on a disk that always has room."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from odradek.base.clock import ManualClock
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.records.header import parse_header
from odradek.storage.errors import NoRoom
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.open_files import OPEN_FILES_MAX, OpenFiles
from odradek.storage.log.location import DiskListener, LogLocation
from odradek.storage.log.log import Log
from odradek.storage.producers.entry import CACHED_BATCHES_MAX, ProducerEntry
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.simulator.machine.disk_faults import disk_error
from tests.simulator.machine.disk_operations import WRITES, Fault, Faults, Operation
from tests.storage.building import LOG_PATH, PARTITION, START_MS, batch, small_segments

NEEDS_ROOM = WRITES | {Operation.CREATE, Operation.RENAME, Operation.MAKE_DIRECTORY}


def marker(kind: ControlType, producer_id: int, *, epoch: int = 0) -> bytes:
    return encode_end_marker(kind, coordinator_epoch=0, producer_id=producer_id, producer_epoch=epoch, timestamp=START_MS + 50)


class RandomShortage:
    """Now and then there is no room: a write does in part, everything else not at all. Or no descriptor: a file cannot be opened."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.ratio = 0.0
        self.count = 0

    def before(self, operation: Operation, path: str, size: int) -> Fault | None:
        if operation is Operation.OPEN and self.rng.random() < self.ratio:
            self.count += 1
            return Fault(disk_error(errno.EMFILE, path))
        is_asking = operation in NEEDS_ROOM or (operation is Operation.TRUNCATE and self.rng.random() < 0.2)
        if not is_asking or self.rng.random() >= self.ratio:
            return None
        self.count += 1
        error = disk_error(self.rng.choice((errno.ENOSPC, errno.EDQUOT)), path)
        return Fault(error, self.rng.randrange(size + 1) if operation in WRITES else 0)


@dataclass
class Client:
    """A producer that sends a batch until it is acknowledged, and now and then one that was already."""

    producer_id: int
    epoch: int = 0
    sequence: int = 0
    is_in_transaction: bool = False
    waiting: list[bytes] = field(default_factory=list)
    acknowledged: list[tuple[bytes, int]] = field(default_factory=list)

    def next_batch(self, rng: random.Random, sent_before: int) -> bytes:
        """The first batch that is not acknowledged, behind those that are on their way."""
        if len(self.waiting) == sent_before:
            self.waiting.append(self._new(rng))
        return self.waiting[sent_before]

    def _new(self, rng: random.Random) -> bytes:
        if self.is_in_transaction and rng.random() < 0.3:
            self.is_in_transaction = False
            return marker(rng.choice((ControlType.ABORT, ControlType.COMMIT)), self.producer_id, epoch=self.epoch)
        if not self.is_in_transaction and rng.random() < 0.1:
            self.epoch += 1
            self.sequence = 0
        is_transactional = self.is_in_transaction or rng.random() < 0.3
        self.is_in_transaction = is_transactional
        count = rng.randrange(1, 4)
        data = batch(
            *[f"{self.producer_id}:{self.epoch}:{self.sequence + index}" for index in range(count)],
            timestamp=START_MS + rng.randrange(100),
            producer_id=self.producer_id,
            producer_epoch=self.epoch,
            base_sequence=self.sequence,
            is_transactional=is_transactional,
        )
        self.sequence += count
        return data


def open_log(
    disk: SimulatedDisk, clock: ManualClock, configuration: LogConfiguration, faults: Faults | None, files_max: int = OPEN_FILES_MAX
) -> tuple[Log, list[Callable[[], None]]]:
    """A log that refuses everything until the functions in the list are called, as in a node until the turn is over."""
    filesystem = disk.mount(faults)
    filesystem.make_directories(LOG_PATH.rpartition("/")[0])
    releases: list[Callable[[], None]] = []

    def refuse(error: OSError, accept_again: Callable[[], None]) -> bool:
        releases.append(accept_again)
        return True

    listener = DiskListener(on_shortage=refuse)
    place = LogLocation(
        OpenFiles(filesystem, files_max), LOG_PATH, PARTITION, clock, random.Random(1), DelayedDeletions(filesystem), disk=listener
    )
    return Log.load(place, configuration), releases


def described(entry: ProducerEntry) -> tuple[object, ...]:
    kept = [(kept.last_sequence, kept.last_offset, kept.offset_delta, kept.timestamp) for kept in entry.batches]
    state = (entry.epoch, entry.coordinator_epoch, entry.last_timestamp, entry.transaction_first_offset)
    return (entry.producer_id, *state, kept[-CACHED_BATCHES_MAX:])


def indexes_of(log: Log) -> list[tuple[list[tuple[int, int]], list[tuple[int, int]]]]:
    return [(segment.offset_index.all_entries(), segment.time_index.all_entries()) for segment in log.segments]


def state_of(log: Log) -> dict[str, object]:
    """All that the next batch, a reader or a coordinator could see."""
    end = log.tail.end
    end_offset = log.log_end_offset
    return {
        "end": (log.tail.staged_end_offset, end_offset, end.size, end.written_size),
        "segments": [(segment.base_offset, segment.size) for segment in log.segments],
        "account": (end.first_timestamp, end.max_timestamp, end.offset_of_max_timestamp, end.bytes_since_index_entry),
        "indexes": indexes_of(log),
        "producers": sorted(described(entry) for entry in log.producers.entries.values()),
        "unstable": log.producers.first_unstable_offset(0),
        "aborted": log.aborted_transactions(0, end_offset),
        "epochs": [entry for entry in log.leader_epochs.entries if entry.start_offset < end_offset],
        "bytes": b"".join(segment.log.file().pread(segment.size, 0) for segment in log.segments),
    }


class TwoLogs:
    """The log on the disk that fails, and its twin that gets what that one has taken."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.clock = ManualClock(START_MS)
        self.faults = RandomShortage(self.rng)
        self.configuration = small_segments(segment_bytes=self.rng.choice((600, 2000, 1 << 20)), index_interval_bytes=100)
        self.disk, twin_disk = SimulatedDisk(self.clock.now_ms), SimulatedDisk(self.clock.now_ms)
        self.log, self.releases = open_log(self.disk, self.clock, self.configuration, self.faults, self.rng.choice((1, 3, OPEN_FILES_MAX)))
        self.twin, _ = open_log(twin_disk, self.clock, self.configuration, None)
        self.clients = [Client(number) for number in range(4)]
        # How often a write is left to a thread while more is staged behind it.
        self.begun_ratio = self.rng.choice((0.0, 0.5))
        self.begun_count = 0
        self.leader_epoch = 1
        self.refused_count = 0

    def turn(self) -> None:
        if self.rng.random() < 0.1:
            self.leader_epoch += 1
        staged: list[tuple[Client, bytes, int, int]] = []
        for _ in range(self.rng.randrange(1, 7)):
            client = self.rng.choice(self.clients)
            self._leave_write()
            staged_before = sum(client is sender for sender, *_ in staged)
            if client.acknowledged and not staged_before and self.rng.random() < 0.2:
                self._send_again(client)
                continue
            data = client.next_batch(self.rng, staged_before)
            try:
                outcome = self.log.tail.stage(data, 0, parse_header(data, 0), self.leader_epoch, START_MS)
            except NoRoom:
                self.refused_count += 1
                continue
            assert outcome.error_code == 0
            staged.append((client, data, int(outcome.base_offset), int(outcome.last_offset)))
        try:
            self.log.write_staged()
        except NoRoom:
            self.refused_count += 1
        for release in self.releases:
            release()
        self.releases.clear()
        for client, data, base_offset, last_offset in staged:
            if last_offset < self.log.log_end_offset:
                client.waiting.pop(0)
                client.acknowledged.append((data, base_offset))
                again = self.twin.tail.stage(data, 0, parse_header(data, 0), self.leader_epoch, START_MS)
                assert (again.error_code, again.base_offset) == (0, base_offset)
        self.twin.write_staged()
        if self.log.segments.active.base_offset > self.twin.segments.active.base_offset:
            # A batch that needed a new segment found room for that and not for itself.
            self.twin.roll()

    def _leave_write(self) -> None:
        """Now and then go on without what was staged being written; what was left before is over or not."""
        tail = self.log.tail
        if tail.staged_bytes == 0 or self.rng.random() >= self.begun_ratio:
            return
        try:
            tail.end_write()
            begun = tail.begin_write()
        except NoRoom:
            self.refused_count += 1
            return
        self.begun_count += 1
        if self.rng.random() < 0.5:
            begun.run()

    def _send_again(self, client: Client) -> None:
        """One of the last five batches of an epoch is known again, however many did not fit since."""
        recent = client.acknowledged[-CACHED_BATCHES_MAX:]
        data, base_offset = self.rng.choice(recent)
        header = parse_header(data, 0)
        if header.is_control() or any(parse_header(other, 0).producer_epoch != header.producer_epoch for other, _ in recent):
            return
        entry = self.log.producers.entries[client.producer_id]
        if entry.epoch != header.producer_epoch:
            return
        try:
            outcome = self.log.tail.stage(data, 0, header, self.leader_epoch, START_MS)
        except NoRoom:
            return
        assert (outcome.is_duplicate, outcome.base_offset) == (True, base_offset)


@pytest.mark.parametrize("seed", range(40))
def test_log_on_a_disk_that_is_full_now_and_then_is_always_as_one_that_never_heard_of_what_was_refused(seed: int) -> None:
    two = TwoLogs(seed)
    for number in range(60):
        two.faults.ratio = two.rng.choice((0.0, 0.1, 0.5, 1.0))
        two.turn()
        two.faults.ratio = 0.0
        assert state_of(two.log) == state_of(two.twin), f"seed {seed}, turn {number}"
        if two.rng.random() < 0.1:
            two.log.flush()
            two.twin.flush()
    assert two.faults.count > 5
    assert (two.begun_count > 5) == (two.begun_ratio > 0)

    # What of a refused write could not be cut off goes with the next one.
    for log in (two.log, two.twin):
        log.append(batch("last"), two.leader_epoch, START_MS)
    expected = state_of(two.twin)
    two.disk.crash(CrashKind.PROCESS, two.rng)
    recovered, _ = open_log(two.disk, two.clock, two.configuration, None)
    for topic in ("segments", "bytes", "epochs", "aborted"):
        assert state_of(recovered)[topic] == expected[topic], f"seed {seed}, {topic} after a crash"
