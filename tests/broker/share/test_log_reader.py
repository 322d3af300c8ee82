"""Finding batches for a share partition: gaps, byte limits, and data that is not in the page cache."""

from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.share.log_reader import LOADS_MAX, LogReader, Source
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.tiered.reading.read_only_file import BytesInMemory
from tests.broker.small_node import SmallNode

BATCHES = [encode_batch([Record(value=b"job")] * 2, base_offset=offset) for offset in (0, 10, 20)]
DATA = b"".join(BATCHES)


class Uncached:
    def pread(self, size, position):
        return DATA[position : position + size]

    def pread_cached(self, size, position):
        return None


@pytest.fixture
def loads():
    return []


@pytest.fixture
def reader(loads):
    node = SmallNode()
    node.create_topic("jobs")
    cold_reads = SimpleNamespace(warm=lambda pages, done: loads.append(done))
    return LogReader(node.partition("jobs"), cold_reads, None, node.purgatory, lambda: None)


def scan(reader, file, offset, last_wanted, bytes_max=1 << 20, *, at_least_one=True):
    source = Source(file, 0, len(DATA), False)
    return reader.scan(source, offset, lambda _: last_wanted, bytes_max, at_least_one=at_least_one, is_committed=False)


def test_scan_skips_a_compacted_gap_and_stops_at_the_wanted_offset(reader):
    found = scan(reader, BytesInMemory(DATA), 5, 10)

    records = found.range_of(10, 11)
    assert (found.batches.first_offsets, found.batches.last_offsets) == ([10], [11])
    assert DATA[records.position : records.position + records.size] == BATCHES[1]


def test_only_the_first_batch_of_a_response_may_exceed_the_byte_limit(reader):
    assert scan(reader, BytesInMemory(DATA), 0, 99, 1).batches.first_offsets == [0]
    assert scan(reader, BytesInMemory(DATA), 0, 99, 1, at_least_one=False) is None


def test_uncached_data_is_loaded_first_and_read_directly_if_it_keeps_being_evicted(reader, loads):
    for _ in range(LOADS_MAX):
        assert scan(reader, Uncached(), 0, 99) is None
        assert reader.is_loading
        loads.pop()()

    assert scan(reader, Uncached(), 0, 99).batches.first_offsets == [0, 10, 20]


def test_corrupt_header_is_an_error(reader):
    with pytest.raises(RequestRefused) as raised:
        scan(reader, BytesInMemory(bytes(len(DATA))), 0, 99)

    assert raised.value.code == ErrorCode.CORRUPT_MESSAGE
