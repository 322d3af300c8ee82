"""Finds a record in a batch by its timestamp, without creating objects for the others. Compiled by mypyc."""

from __future__ import annotations

from mypy_extensions import i64

from odradek.records.header import BatchHeader
from odradek.records.key_values import NotPlain, RecordCursor
from odradek.records.record_survey import TIMESTAMP_MAX


def first_between(body: bytes, header: BatchHeader, earliest: i64, latest: i64, first_offset: i64) -> tuple[int, int] | None:
    """The timestamp and offset of the first record from `first_offset` on whose timestamp is in the inclusive range.

    Raises:
        NotPlain: a record up to that one needs the general decoder.
    """
    base_timestamp: i64 = header.base_timestamp
    is_log_append_time = header.is_log_append_time()
    if not -TIMESTAMP_MAX < base_timestamp < TIMESTAMP_MAX:
        raise NotPlain
    cursor = RecordCursor(body, 0, len(body), header.record_count, header.base_offset)
    while cursor.advance_to_headers():
        cursor.skip_headers()
        if not -TIMESTAMP_MAX < cursor.timestamp_delta < TIMESTAMP_MAX:
            raise NotPlain
        timestamp: i64 = header.max_timestamp if is_log_append_time else base_timestamp + cursor.timestamp_delta
        if earliest <= timestamp <= latest and cursor.offset >= first_offset:
            return int(timestamp), int(cursor.offset)
    return None
