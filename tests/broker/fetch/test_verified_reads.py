"""A consumer never receives a batch whose checksum fails, whether it comes from the disk or from the remote store."""

from contextlib import closing

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.share.log_reader import LogReader
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from odradek.storage.log import readable_log, verified_offsets
from odradek.storage.log.verified_offsets import Intact, VerifiedOffsets, verify_range
from odradek.storage.tiered.reading.read_only_file import BytesInMemory
from tests.broker.fetch.reader import Reader, at, by_id, values_of
from tests.broker.fetch.test_remote_fetch import TOPIC, first_bytes, node_with_records
from tests.broker.fetch.tiered_node import settle, with_loop
from tests.broker.small_node import SmallNode
from tests.broker.test_node import batch_of, create, fetch, produce
from tests.support.node_in_process import NodeInProcess
from tests.support.paged_disk import PagedDisk

SETTINGS = {"log.dirs": "/data", "odradek.log.scrub.bytes.per.second": "0"}
WRITTEN, DAMAGED = b"cents=1000", b"cents=9000"


def damage(file):
    data = file.pread(file.size(), 0)
    assert WRITTEN in data
    file.truncate(0)
    file.append(data.replace(WRITTEN, DAMAGED))


def damage_segment(filesystem):
    damage(filesystem.open("/data/payments-0/00000000000000000000.log"))


def write_payments(client, padding_bytes):
    values = [b"first" + bytes(padding_bytes), WRITTEN + bytes(padding_bytes), b"last"]
    create(client, "payments")
    for value in values:
        produce(client, "payments", batch_of(value))
    return values


def check_only_intact_batches_are_served(client, values):
    assert fetch(client, "payments", 0) == (ErrorCode.NONE, values[:1])
    assert fetch(client, "payments", 1) == (ErrorCode.CORRUPT_MESSAGE, [])
    assert fetch(client, "payments", 2) == (ErrorCode.NONE, values[2:])


@pytest.mark.parametrize("padding_bytes", [0, 300_000], ids=["on the event loop", "in a thread"])
def test_batch_that_was_damaged_while_the_node_was_down_is_not_served(padding_bytes):
    filesystem = MemoryFileSystem()
    with NodeInProcess(SETTINGS, filesystem) as node, closing(node.client()) as client:
        values = write_payments(client, padding_bytes)
    damage_segment(filesystem)

    with NodeInProcess(SETTINGS, filesystem) as node, closing(node.client()) as client:
        check_only_intact_batches_are_served(client, values)


def test_batch_is_verified_once_while_it_is_cached_and_again_after_its_eviction(monkeypatch):
    disk = PagedDisk()
    sizes = []

    def counted(file, position, size, *offsets):
        sizes.append(size)
        return verify_range(file, position, size, *offsets)

    monkeypatch.setattr(readable_log, "verify_range", counted)
    monkeypatch.setattr(verified_offsets, "verify_range", counted)
    with NodeInProcess(SETTINGS, disk) as node, closing(node.client()) as client:
        values = write_payments(client, 1000)
        assert fetch(client, "payments", 0) == (ErrorCode.NONE, values)
        assert sizes == []

    with NodeInProcess(SETTINGS, disk) as node, closing(node.client()) as client:
        assert fetch(client, "payments", 0) == fetch(client, "payments", 0) == (ErrorCode.NONE, values)
        assert len(sizes) == 1

        damage_segment(disk)
        disk.forget()

        check_only_intact_batches_are_served(client, values)


def test_share_group_acquires_only_the_batches_before_a_corrupt_one():
    node = SmallNode()
    node.create_topic("payments")
    for value in (b"first", WRITTEN):
        node.append("payments", value)
    partition = node.partition("payments")
    damage(partition.log.segments.active.log.file())
    partition.log.distrust(0)
    reader = LogReader(partition, None, None, node.purgatory, lambda: None)

    def scan(offset):
        return reader.scan(reader.open(offset, False), offset, lambda _: 99, 1 << 20, at_least_one=True, is_committed=False)

    assert scan(0).batches.first_offsets == [0]
    with pytest.raises(RequestRefused) as raised:
        scan(1)
    assert raised.value.code == ErrorCode.CORRUPT_MESSAGE


def test_corrupt_remote_batch_is_not_served():
    async def scenario():
        node = node_with_records()
        contents = node.store.contents
        contents.update({key: data.replace(b"1" + bytes(40), b"9" + bytes(40)) for key, data in contents.items()})
        reader = Reader(node)
        results = []
        for offset in (0, 1):
            reader.fetch(by_id(node.partition(TOPIC).topic_id, at(offset)))
            await settle()
            found = reader.partition
            results.append((found.error_code != ErrorCode.NONE, first_bytes(values_of(found))))
        return results

    assert with_loop(scenario) == [(False, [b"0"]), (True, [])]


@given(st.lists(st.integers(0, 400), min_size=2, max_size=8), st.data())
def test_any_flipped_bit_ends_the_intact_part_before_its_batch(value_sizes, data):
    """Only the leader epoch is outside every check. The first batch of a read may start at a lower offset."""
    batches = [encode_batch([Record(value=bytes(size))], base_offset=offset) for offset, size in enumerate(value_sizes)]
    number = data.draw(st.integers(0, len(batches) - 1))
    index = data.draw(st.integers(0 if number else 8, len(batches[number]) - 1).filter(lambda index: not 12 <= index < 16))
    start = sum(map(len, batches[:number]))
    flipped = bytearray(b"".join(batches))
    flipped[start + index] ^= 1 << data.draw(st.integers(0, 7))

    assert verify_range(BytesInMemory(bytes(flipped)), 0, len(flipped), 0, len(batches)) == Intact(start, number)


@given(st.lists(st.tuples(st.booleans(), st.integers(0, 30), st.integers(1, 10)), max_size=20))
def test_ranges_cover_what_a_set_of_offsets_does(steps):
    verified, offsets = VerifiedOffsets(), set()
    for is_added, start, count in steps:
        (verified.add if is_added else verified.forget)(start, start + count)
        (offsets.update if is_added else offsets.difference_update)(range(start, start + count))

    for start in range(40):
        assert verified.covers(start, start + 3) == offsets.issuperset(range(start, start + 3))
