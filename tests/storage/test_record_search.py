"""The timestamp scan agrees with the record decoder, and stops at its record."""

from hypothesis import given
from hypothesis import strategies as st

from odradek.records.batch import batch_body, decode_records
from odradek.records.builder import TimestampType, encode_batch
from odradek.records.header import parse_header
from odradek.records.record import Record
from odradek.storage.segment.record_search import first_between

TIMESTAMPS = st.integers(0, 20) | st.integers(0, 1 << 50)


@given(st.lists(TIMESTAMPS, min_size=1, max_size=8), TIMESTAMPS, TIMESTAMPS, st.integers(98, 108), st.booleans())
def test_scan_finds_the_record_that_the_decoder_finds(timestamps, earliest, latest, first_offset, is_append_time):
    records = [Record(0, it, b"key", bytes(it % 300), (("name", b"value"),) * (it % 3)) for it in timestamps]
    kind = TimestampType.LOG_APPEND_TIME if is_append_time else TimestampType.CREATE_TIME
    data = encode_batch(records, base_offset=100, timestamp_type=kind, append_time_ms=10)
    header = parse_header(data, 0)
    matches = ((it.timestamp, it.offset) for it in decode_records(data) if earliest <= it.timestamp <= latest and it.offset >= first_offset)

    assert first_between(batch_body(data, 0, header), header, earliest, latest, first_offset) == next(matches, None)


def test_records_after_the_match_are_not_read():
    data = encode_batch([Record(0, number, None, b"value") for number in range(100)])
    header = parse_header(data, 0)

    assert first_between(batch_body(data, 0, header)[:50], header, 1, 99, 0) == (1, 1)
