"""The background check of segments reports real faults, and nothing that only changed while it was read."""

import asyncio
import errno
import random

import httpx
import pytest

from odradek.broker.logs.scrub_state import ScrubState
from odradek.broker.logs.scrubber import Scrubber
from odradek.broker.metrics.address import MetricsAddress
from odradek.records.builder import encode_batch
from odradek.records.header import HEADER_SIZE
from odradek.records.record import Record
from odradek.storage.errors import KnownCorruption
from odradek.storage.segment.verification import STEP_BATCHES_MAX, STEP_BYTES
from tests.broker.logs.test_old_segments import old_message
from tests.simulator.machine.virtual_loop import InlineExecutor, run_in_virtual_time
from tests.storage.building import LOG_PATH, PARTITION, START_MS, Shelf, batch, batch_around, random_batches
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.shell_line import run_line

FIRST_SEGMENT = f"{LOG_PATH}/{0:020d}.log"


class Scrubbed(Shelf, InlineExecutor):
    """A log with one closed segment. It is also the scrubber's set of logs and its pool. A step takes one second."""

    def __init__(self, batches):
        Shelf.__init__(self)
        InlineExecutor.__init__(self)
        self.fill(batches)
        self.before_second_step = lambda: None
        self.restart_scrubber()

    def restart_scrubber(self):
        state = ScrubState(self.filesystem, "/data", InlineExecutor())
        state.load()
        self.scrubber = Scrubber(self, self, state, self.clock, STEP_BYTES)

    def __iter__(self):
        return iter([self.log])

    def get(self, partition):
        return self.log

    def submit(self, *call):
        if self.submitted == 1:
            self.before_second_step()
        return super().submit(*call)

    def fill(self, batches):
        for data in batches:
            self.append_batch(data)
        self.log.roll()

    def remove_first_segment(self):
        self.log.remove_segments([self.log.segments.first])

    def scrub(self):
        run_in_virtual_time(self.clock, self.scrubber.verify_all())
        return self.scrubber.corrupt_partitions(), self.scrubber.low_timestamp_partitions()


def flip(filesystem, path, position):
    data = bytearray(filesystem.read_bytes(path))
    data[position] ^= 2
    filesystem.write_bytes(path, bytes(data), sync=True)


def test_intact_segment_is_read_at_the_configured_rate_and_stays_unloaded():
    shelf = Scrubbed([*random_batches(random.Random(0), 2 * STEP_BATCHES_MAX), batch(bytes(3 * STEP_BYTES))])
    shelf.reopen_cleanly()
    was_resting = shelf.log.segments.first.is_resting

    assert shelf.scrub() == ([], [])
    assert (shelf.clock.now_ms() - START_MS) // 1000 == 5
    assert shelf.log.segments.first.is_resting == was_resting


def test_flipped_bit_is_found_in_every_byte_except_the_leader_epoch():
    size = len(batch("a"))
    shelf = Scrubbed([batch("a")] * 3)
    missed = []
    for position in range(size):
        flip(shelf.filesystem, FIRST_SEGMENT, size + position)
        if shelf.scrub() != ([PARTITION], []):
            missed.append(position)
        flip(shelf.filesystem, FIRST_SEGMENT, size + position)

    assert missed == [12, 13, 14, 15]
    assert shelf.scrub() == ([], [])


def test_reads_return_only_intact_batches_whichever_byte_is_corrupt():
    data = batch(bytes(3_000))
    for position in [*range(12), *range(16, HEADER_SIZE + 1)]:
        shelf = Scrubbed([data] * 8)
        intact = shelf.filesystem.read_bytes(FIRST_SEGMENT)
        flip(shelf.filesystem, FIRST_SEGMENT, len(data) + position)
        shelf.scrub()

        blocked = []
        for offset in range(8):
            try:
                served = shelf.log.read(offset, 1 << 20).read()
            except KnownCorruption:
                blocked.append(offset)
                continue
            assert served, position
            assert intact.startswith(served, offset * len(data)), position
        assert blocked in ([1], [1, 2, 3]), position


def test_active_segment_is_checked_while_it_grows():
    shelf = Scrubbed([batch("a")])
    shelf.remove_first_segment()
    for _ in range(2 * STEP_BATCHES_MAX):
        shelf.append_batch(batch("a"))
    shelf.before_second_step = lambda: shelf.append_batch(batch("b"))
    assert shelf.scrub() == ([], [])

    flip(shelf.filesystem, shelf.log.segments.active.log.path, -1)
    assert shelf.scrub() == ([PARTITION], [])


def test_pass_continues_after_a_restart():
    shelf = Scrubbed([batch("a")])
    for _ in range(14):
        shelf.fill([batch("a")])
    with pytest.raises(TimeoutError):
        run_in_virtual_time(shelf.clock, asyncio.wait_for(shelf.scrubber.verify_all(), 12.5))
    before = shelf.submitted

    shelf.restart_scrubber()
    shelf.scrub()

    assert shelf.submitted - before == 5


def test_shortened_file_is_reported_until_its_segment_is_deleted():
    shelf = Scrubbed([batch("a")] * 2)
    shelf.filesystem.open(FIRST_SEGMENT).truncate(len(batch("a")))
    assert shelf.scrub() == ([PARTITION], [])

    shelf.remove_first_segment()
    assert shelf.scrubber.corrupt_partitions() == []


def test_message_from_before_kafka_0_11_is_not_corrupt():
    shelf = Scrubbed([batch("a")])
    value = bytes(len(batch("a")) - len(old_message(0, b"")))
    shelf.filesystem.write_bytes(FIRST_SEGMENT, old_message(0, value), sync=True)

    assert shelf.scrub() == ([], [])


@pytest.mark.parametrize(("code", "corrupt"), [(errno.EIO, [PARTITION]), (errno.EMFILE, [])])
def test_read_error_is_reported_unless_it_is_a_shortage(monkeypatch, code, corrupt):
    def fail(*_):
        raise OSError(code, "failed")

    monkeypatch.setattr("odradek.broker.logs.inspection.verify_step", fail)
    assert Scrubbed([batch("a")]).scrub() == (corrupt, [])


@pytest.mark.parametrize("change", ["retention", "truncation", "deletion", "move"])
def test_change_during_the_check_is_no_corruption(change):
    small = [batch("a")] * 2 * STEP_BATCHES_MAX
    shelf = Scrubbed([*small, batch("longer")])

    def rewrite_with_the_same_size():
        shelf.log.truncate_to(1)
        shelf.fill([batch("longer"), *small[1:]])

    def move():
        shelf.filesystem.rename(LOG_PATH, "/data/moved")
        shelf.log.moved_to("/data/moved")

    shelf.before_second_step = {
        "retention": shelf.remove_first_segment,
        "truncation": rewrite_with_the_same_size,
        "deletion": lambda: shelf.log.rename_directory("/data/deleted"),
        "move": move,
    }[change]

    assert shelf.scrub() == ([], [])
    assert shelf.submitted >= 2


@pytest.mark.parametrize(
    ("stored", "records_max", "reported"), [(START_MS + 9, 2, []), (START_MS, 2, [PARTITION]), (-1, 2, []), (-1, 1, [PARTITION])]
)
def test_maximum_timestamp_is_reported_if_a_lookup_misses_records(monkeypatch, stored, records_max, reported):
    monkeypatch.setattr("odradek.storage.segment.verification.RECORDS_LOOKED_AT_MAX", records_max)
    body = encode_batch([Record(0, START_MS, None, b"a"), Record(1, START_MS + 9, None, b"b")])[HEADER_SIZE:]

    assert Scrubbed([batch_around(body, record_count=2, max_timestamp=stored)]).scrub() == ([], reported)


def test_node_reports_bit_rot_in_its_log_its_metrics_and_to_doctor(monkeypatch, caplog):
    monkeypatch.setattr("odradek.broker.upkeep.SCRUB_DELAY_S", 0)
    monkeypatch.setattr("odradek.broker.logs.scrubber.REST_S", 0.05)
    settings = {"log.roll.ms": "1", "log.retention.ms": "-1", "offsets.topic.num.partitions": "1"}
    with NodeInProcess(settings, metrics=MetricsAddress("127.0.0.1", 0)) as node:
        work = ClusterWork("127.0.0.1", node.port)
        work.create_topic("orders", 1)
        work.write("orders", 0, 1, timestamp_ms=START_MS)
        work.write("orders", 0, 1, timestamp_ms=START_MS + 1000)
        work.close()
        flip(node.filesystem, FIRST_SEGMENT, -1)
        damaged = node.filesystem.read_bytes(FIRST_SEGMENT)

        with httpx.Client(timeout=60, trust_env=False) as client:
            wait_until(lambda: "\nodradek_log_corrupt_segments 1" in client.get(node.report.metrics_address).text)
        wait_until(lambda: "corrupt segments on broker 1: 1" in run_line(f"odradek doctor -b 127.0.0.1:{node.port}").out)
        assert "segment is corrupt" in caplog.text
        assert node.filesystem.read_bytes(FIRST_SEGMENT) == damaged
