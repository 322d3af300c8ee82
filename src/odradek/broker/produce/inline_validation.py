"""Validates produced batches on the event loop, which is much faster than a round trip to a thread for all but large ones.

It only accepts batches. Those that are invalid, need another codec or would take too long are left to `conversions`. So are those of a
request that is worth a handover to a worker.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from odradek.base.errors import CorruptRecords, OversizedRecord
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.net.workers import WorkerPool
from odradek.records.compression import decompressor
from odradek.records.header import HEADER_SIZE, BatchHeader, needs_looking_into
from odradek.records.key_values import NotPlain
from odradek.records.produce_rules import KEEPS_CODEC, ProduceRules
from odradek.records.record_size import check_record_sizes
from odradek.records.record_survey import UNLOCKED_RECORDS_MIN, RecordSurvey
from odradek.records.validation import with_max_timestamp

# The limits for one batch. Each stands for about a millisecond.
RECORDS_MAX: Final[i64] = 32_768
COMPRESSED_BYTES_MAX: Final[i64] = 128 << 10
DECOMPRESSED_BYTES_MAX: Final[i64] = 512 << 10
# The most bytes that one turn decompresses.
TURN_BYTES_MAX: Final[i64] = 4 << 20
# Approximate speeds, for estimating a request's cost.
COMPRESSED_BYTES_PER_US: Final[i64] = 256
RECORDS_PER_US: Final[i64] = 200
# With smaller compressed batches, a worker would mostly hold the GIL.
UNLOCKED_BYTES_MIN: Final[i64] = 2 << 10


@final
class InlineValidation:
    """With `trusts_producers`, records are validated only where the topic or the batch header requires it."""

    __slots__ = ("_bytes_left", "_survey", "_trusts_producers", "highest_now_ms", "pool")

    def __init__(self, pool: WorkerPool, *, trusts_producers: bool) -> None:
        self.pool = pool
        self._trusts_producers = trusts_producers
        self._survey = RecordSurvey()
        self._bytes_left: i64 = TURN_BYTES_MAX
        # The latest time at which a batch has arrived. It is ahead of the clock if that was set back.
        self.highest_now_ms: i64 = 0

    def start_turn(self) -> None:
        self._bytes_left = TURN_BYTES_MAX

    def accepts(self, frame: ProduceFrame, part: ProducedPart, header: BatchHeader, data: bytes, rules: ProduceRules, now_ms: i64) -> bool:
        """Whether the batch of `part` can be appended. A batch with a corrected header becomes the part's outcome."""
        if now_ms > self.highest_now_ms:
            self.highest_now_ms = now_ms
        if self._trusts_producers and not needs_looking_into(
            header, rules.is_every_record_checked, rules.target_codec, rules.timestamp_latest_ms(now_ms), rules.is_log_append_time
        ):
            return True
        part.is_validated = True
        codec = header.codec()
        if needs_conversion(header, rules) or self.is_for_worker(frame, header):
            return False
        survey = self._survey
        body, start, end = data, part.start + HEADER_SIZE, part.start + header.size
        try:
            if codec != 0:
                # A failed attempt is charged in full.
                self._bytes_left -= DECOMPRESSED_BYTES_MAX
                body = decompressor(codec)(data[start:end], DECOMPRESSED_BYTES_MAX)
                start, end = 0, len(body)
                # Empty frames take time too, although they produce no bytes.
                self._bytes_left += DECOMPRESSED_BYTES_MAX - max(end, header.size)
                check_record_sizes(body, rules.record_bytes_max)
            survey.start(start, end, header.record_count, header.base_timestamp)
            survey.collect_ids(part.key_ids, part.value_ids)
            survey.go_on(body, RECORDS_MAX)
        except CorruptRecords, NotPlain, OversizedRecord:
            return False
        return accept_surveyed(survey, part, header, data, rules, now_ms)

    def is_for_worker(self, frame: ProduceFrame, header: BatchHeader) -> bool:
        """The estimate assumes that the request's other batches resemble this one."""
        if header.record_count > RECORDS_MAX:
            return True
        if header.codec() == 0:
            records_count: i64 = header.record_count * len(frame.parts) if header.record_count >= UNLOCKED_RECORDS_MIN else 0
            return self.pool.wants(records_count // RECORDS_PER_US)
        if header.size > COMPRESSED_BYTES_MAX or self._bytes_left <= 0:
            return True
        size: i64 = frame.parts[-1].end - frame.start if header.size >= UNLOCKED_BYTES_MIN else 0
        return self.pool.wants(size // COMPRESSED_BYTES_PER_US)


def needs_conversion(header: BatchHeader, rules: ProduceRules) -> bool:
    """Whether the batch has another codec than its topic, or a timestamp type that a producer must not set."""
    return header.is_log_append_time() or rules.target_codec not in (KEEPS_CODEC, header.codec())


def accept_surveyed(survey: RecordSurvey, part: ProducedPart, header: BatchHeader, data: bytes, rules: ProduceRules, now_ms: i64) -> bool:
    """Whether the topic accepts the surveyed batch. One with a corrected header becomes the part's outcome."""
    if not survey.satisfies(rules, now_ms):
        return False
    if survey.max_timestamp != header.max_timestamp and not rules.is_log_append_time:
        part.outcome = with_max_timestamp(data, part.start, header, survey.max_timestamp)
    return True
