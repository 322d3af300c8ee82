"""Every produced batch is validated with default settings, on the event loop if that is quick."""

import gzip

import pytest
import zstandard

from odradek.base.error_codes import ErrorCode
from odradek.broker.produce import inline_validation
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec, compress
from odradek.records.header import HEADER_SIZE, restamp_timestamps
from odradek.records.record import Record
from tests.broker.produce.bench import PLAIN, batch, outcomes, run, send

RECORDS = [Record(index, timestamp, None, b"value") for index, timestamp in enumerate((1_000, 1_900, 1_200))]
BODY = encode_batch(RECORDS)[HEADER_SIZE:]
UNSIZED_ZSTD = zstandard.ZstdCompressor(write_content_size=False, write_checksum=True).compress(BODY)


def with_body(codec, body, max_timestamp=1_900, count=3):
    data = bytearray(encode_batch(RECORDS[:1] * count, compression=codec)[:HEADER_SIZE] + body)
    data[8:12] = (len(data) - 12).to_bytes(4)
    restamp_timestamps(data, 0, len(data), max_timestamp, False)
    return bytes(data)


def produce(*batches, **validation):
    """Send one request. Returns the last error code, whether a thread was used, and the stored bytes from the magic on."""
    results = []

    async def scenario(bench):
        connection = bench.connect()
        send(connection, [(PLAIN, data) for data in batches])
        used_thread = bool(bench.pool.works)
        await bench.convert()
        results.extend([outcomes(connection)[-1][0], used_thread, bench.node.partition(PLAIN).log.read(0, 1 << 20).read()[16:]])

    run(scenario, **validation)
    return tuple(results)


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("declared", [-1, 1_200, 1_900, 1 << 50])
def test_max_timestamp_is_corrected_without_a_thread(codec, declared):
    body = compress(codec, BODY)
    assert produce(with_body(codec, body, declared)) == (0, False, with_body(codec, body)[16:])


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("body", [BODY[:-3], BODY + b"\0", BODY * 2, gzip.compress(BODY)], ids=["cut", "padded", "extra", "nested"])
def test_malformed_records_are_rejected(codec, body):
    code, _, stored = produce(with_body(codec, compress(codec, body)))
    assert (code, stored) == (ErrorCode.INVALID_RECORD, b"")


@pytest.mark.parametrize(
    ("codec", "body"),
    [
        *((codec, compress(codec, BODY)) for codec in Codec if codec),
        *((codec, compress(codec, BODY[:9]) + compress(codec, BODY[9:])) for codec in (Codec.GZIP, Codec.SNAPPY, Codec.ZSTD)),
        (Codec.ZSTD, UNSIZED_ZSTD),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_compressed_stream_is_accepted_only_if_it_is_complete(codec, body):
    assert produce(with_body(codec, body[:-2]))[0] == ErrorCode.UNKNOWN_SERVER_ERROR
    assert produce(with_body(codec, body))[:2] == (0, False)


def test_trusted_producer_is_validated_only_when_its_timestamp_is_unset():
    malformed = with_body(Codec.NONE, BODY[:-3])
    assert produce(malformed, trusts_producers=True) == (0, False, malformed[16:])
    assert produce(with_body(Codec.NONE, BODY, -1), trusts_producers=True) == (0, False, with_body(Codec.NONE, BODY)[16:])


def test_event_loop_decompresses_a_bounded_amount_per_batch_and_turn():
    limit = inline_validation.DECOMPRESSED_BYTES_MAX
    half = batch(bytes(limit // 2), codec=Codec.ZSTD)
    assert produce(half)[:2] == (0, False)
    assert produce(batch(bytes(limit), codec=Codec.ZSTD))[:2] == (0, True)
    assert produce(*[half] * (2 * inline_validation.TURN_BYTES_MAX // limit + 1))[:2] == (0, True)


def test_saturated_loop_hands_over_only_large_requests():
    large = batch(*(b"%d" % number**9 for number in range(2_000)))
    assert produce(large) == (0, False, large[16:])
    assert produce(large, is_saturated=True) == (0, True, large[16:])
    assert produce(batch(b"small"), is_saturated=True)[:2] == (0, False)


def test_input_that_decompresses_to_little_counts_against_the_turn():
    skipped = 100_000
    padded = with_body(Codec.ZSTD, compress(Codec.ZSTD, BODY) + b"\x50\x2a\x4d\x18" + skipped.to_bytes(4, "little") + bytes(skipped))

    async def scenario(bench):
        for _ in range(inline_validation.TURN_BYTES_MAX // skipped + 2):
            send(bench.connect(), [(PLAIN, padded)])
        assert len(bench.pool.works) == 1

    run(scenario)


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("count", [3, 300])
def test_worker_gives_the_result_of_the_loop(codec, count):
    valid = encode_batch([Record(index, 1_000 + index * 7 % 50, None, b"value") for index in range(count)])
    body = valid[HEADER_SIZE:]
    for records, is_valid in ((body, True), (body[:-3], False), (body + b"\0", False)):
        data = with_body(codec, compress(codec, records), -1, count)
        code, _, stored = produce(data)
        assert (code == 0) == is_valid
        assert produce(data, task_us_min=0) == (code, True, stored)


def test_request_in_a_worker_counts_towards_the_memory_limit_and_the_quota():
    async def scenario(bench):
        connection, data = bench.connect(), batch(b"value")
        send(connection, [(PLAIN, data)])
        assert connection.budget.used > len(data)
        await bench.convert()
        assert connection.budget.used == 0
        assert connection.worker_ns > 0

    run(scenario, task_us_min=0)
