"""The compiled loops of the client write and read what the general way does, whatever is in the records."""

from __future__ import annotations

import pickle
import random

import pytest

from odradek.base.errors import CorruptRecords, Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.producer.core.line_block import LineBlock
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX, PendingBatch
from odradek.config.topic.log_configuration import TimestampType
from odradek.records.batch import decode_records
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Header, Record
from odradek.records.visibility import AbortedProducer

# Batches from this size on are copied on their own.
LARGE_BYTES = 16 << 10
PLACE = TopicPartition("orders", 3)
LONG_AGO, NOW, FAR = 0, 1_700_000_000_000, (1 << 62) + 5


def random_records(rng: random.Random) -> list[Record]:
    def part() -> bytes | None:
        return rng.choice([None, b"", b"key", rng.randbytes(rng.randrange(200))])

    return [
        Record(index, rng.choice([NOW, NOW + index, LONG_AGO, -1]), part(), part(), [Header("é", part())] * rng.choice([0, 0, 0, 1, 70]))
        for index in range(rng.randrange(1, 150))
    ]


def take(part: FetchedPart, count_max: int) -> list[ConsumerRecord]:
    records = part.peek(count_max)
    part.advance(len(records))
    return records


def as_handed_out(records: list[Record]) -> list[ConsumerRecord]:
    return [ConsumerRecord(*PLACE, one.offset, one.timestamp, one.key, one.value, one.headers) for one in records]


def taken(part: FetchedPart, count_max: int) -> list[ConsumerRecord]:
    found: list[ConsumerRecord] = []
    while not part.is_empty:
        found += take(part, count_max)
    return found


@pytest.mark.parametrize("seed", range(20))
def test_records_are_written_and_read_as_by_the_general_way(seed: int) -> None:
    rng = random.Random(seed)
    records = random_records(rng)
    codec = rng.choice([Codec.NONE, Codec.LZ4])
    batch = PendingBatch(PLACE, 0)
    for record in records:
        batch.append(record.key, record.value, record.timestamp, record.headers)

    assert batch.encode(codec, None) == encode_batch(records, compression=codec)

    kind = rng.choice(list(TimestampType))
    data = encode_batch(records, base_offset=70, compression=codec, timestamp_type=kind, append_time_ms=NOW)
    first = 70 + rng.randrange(len(records))
    part = FetchedPart(PLACE, data + data, first, (), is_checked=True)
    decoded = as_handed_out(decode_records(data))
    assert taken(part, rng.randrange(1, 200)) == decoded[first - 70 :]
    assert part.next_offset == part.end_offset == 70 + len(records)


def test_times_that_are_none_are_handed_out_as_they_are() -> None:
    data = encode_batch([Record(0, FAR, None, b"x"), Record(1, NOW, None, b"y")])

    assert taken(FetchedPart(PLACE, data, 0, (), is_checked=True), 10) == as_handed_out(decode_records(data))


def test_malformed_record_is_refused_when_its_batch_is_opened() -> None:
    data = bytearray(encode_batch([Record(0, NOW, b"key", b"value")]))
    data[61] += 2

    with pytest.raises(CorruptRecords):
        FetchedPart(PLACE, bytes(data), 0, (), is_checked=False).peek(1)


def test_record_that_cannot_be_written_leaves_its_batch_as_it_was() -> None:
    batch = PendingBatch(PLACE, 0)
    batch.append(None, b"x", NOW, ())
    before = batch.encode(Codec.NONE, None)

    with pytest.raises(Misuse):
        batch.append(None, b"y", NOW, [Header("\ud800", b"")])
    with pytest.raises(Misuse):
        batch.append(None, b"y", NOW + (1 << 64), ())
    assert batch.encode(Codec.NONE, None) == before


def test_consumer_record_survives_the_way_to_another_process() -> None:
    record = ConsumerRecord("orders", 0, 1, NOW, b"key", b"value", (Header("a", None),))

    assert pickle.loads(pickle.dumps(record)) == record
    assert hash(record) == hash(pickle.loads(pickle.dumps(record)))


@pytest.mark.parametrize("seed", range(10))
def test_values_alone_are_those_of_the_records_that_are_left(seed: int) -> None:
    rng = random.Random(seed)
    records = random_records(rng)
    data = encode_batch(records, base_offset=70, compression=rng.choice([Codec.NONE, Codec.LZ4]))
    more = encode_batch([Record(0, NOW, None, b"more")], base_offset=70 + len(records))
    part = FetchedPart(PLACE, data + more, 70, (), is_checked=True)
    before = [record.value for record in take(part, rng.randrange(1, 200))]

    assert before + part.take_values() == [*(record.value for record in records), b"more"]
    assert (part.is_empty, part.next_offset) == (True, part.end_offset)


def test_values_before_a_damaged_batch_count_and_the_next_call_tells_of_it() -> None:
    good, bad = encode_batch([Record(0, NOW, None, b"good")]), bytearray(encode_batch([Record(0, NOW, None, b"bad")], base_offset=1))
    bad[-3] ^= 1
    part = FetchedPart(PLACE, good + bytes(bad), 0, (), is_checked=True)

    assert (part.take_values(), part.next_offset) == ([b"good"], 1)
    for _ in range(2):
        with pytest.raises(CorruptRecords):
            part.take_values()


@pytest.mark.parametrize("seed", range(12))
def test_batches_that_are_copied_one_by_one_give_the_same(seed: int) -> None:
    rng = random.Random(seed)
    data, offset = b"", 5
    for _ in range(rng.randrange(1, 6)):
        records = [*random_records(rng), Record(0, NOW, None, rng.randbytes(rng.choice([10, LARGE_BYTES])))]
        data += encode_batch(records, base_offset=offset, compression=rng.choice([Codec.NONE, Codec.LZ4]))
        offset += len(records)
    data += data[: rng.randrange(100)]
    first, count_max = rng.randrange(5, offset), rng.randrange(1, 300)

    def parts() -> tuple[FetchedPart, FetchedPart]:
        aborted: tuple[AbortedProducer, ...] = ()
        view = memoryview(bytearray(data))
        return FetchedPart(PLACE, data, first, aborted, is_checked=True), FetchedPart(PLACE, view, first, aborted, is_checked=True)

    whole, viewed = parts()
    assert (viewed.end_offset, viewed.batch_count) == (whole.end_offset, whole.batch_count)
    assert taken(viewed, count_max) == taken(whole, count_max)
    assert viewed.next_offset == whole.next_offset == offset

    whole, viewed = parts()
    begun = take(viewed, 3)
    assert begun == take(whole, 3)
    pieces: list[bytes] = []
    values = whole.take_values()
    assert viewed.take_lines(pieces) == len(values)
    assert b"".join(pieces) == b"".join([(value or b"") + b"\n" for value in values])


def test_lines_before_a_damaged_batch_count_and_the_next_call_tells_of_it() -> None:
    good, bad = (bytearray(encode_batch([Record(0, NOW, None, b"x" * LARGE_BYTES)], base_offset=offset)) for offset in (0, 1))
    bad[-5] ^= 1
    part = FetchedPart(PLACE, memoryview(good + bad), 0, (), is_checked=True)

    pieces: list[bytes] = []
    assert (part.take_lines(pieces), pieces, part.next_offset) == (1, [b"x" * LARGE_BYTES + b"\n"], 1)
    with pytest.raises(CorruptRecords):
        part.take_lines(pieces)
    assert part.next_offset == 1


@pytest.mark.parametrize("seed", range(10))
def test_lines_fill_a_batch_with_the_records_that_they_are_one_by_one(seed: int) -> None:
    rng = random.Random(seed)
    lines = [b"x" * rng.choice([1, 63, 64, 200, 9_000]) for _ in range(rng.randrange(2, 300))]
    size_max, record_size_max = rng.choice([1_000, 20_000, 1 << 20]), rng.choice([5_000, 1 << 20])
    source = LineBlock(lines[1:], b"", 0, 0, has_returns=False, is_blank_kept=True)
    filled, expected = PendingBatch(PLACE, 0), PendingBatch(PLACE, 0)
    for batch in (filled, expected):
        batch.append(None, lines[0], NOW, ())

    count = filled.append_lines(source, NOW + 70, size_max, record_size_max)

    for line in lines[1 : 1 + count]:
        assert expected.size + len(line) + RECORD_OVERHEAD_MAX <= size_max
        expected.append(None, line, NOW + 70, ())
    assert filled.encode(Codec.NONE, None) == expected.encode(Codec.NONE, None), f"seed {seed}"
    assert filled.size == expected.size
    left = list(source)
    assert left == lines[1 + count :]
    assert not left or len(left[0]) + RECORD_OVERHEAD_MAX > min(size_max - filled.size, record_size_max)
