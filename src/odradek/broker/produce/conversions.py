"""Validates and recompresses the batches that `inline_validation` has left. Slow work runs on threads.

A topic with its own `compression.type` needs its producers' batches decompressed and recompressed. At a high level that can take a second,
which must not delay the event loop. Such requests have their own pool, so that they do not delay those that need only validation.

A typical batch takes 0.05 ms, and a round trip to a thread takes several times that. The event loop therefore converts a few small batches
itself in each turn and sends the rest to the threads.

No batch of a request is staged until all of them are ready (`held_request`).

mypyc compiles this module.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, OversizedRecord
from odradek.broker.produce.held_request import HeldRequest
from odradek.broker.produce.inline_validation import InlineValidation, accept_surveyed, needs_conversion
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.net.frame_connection import FrameConnection
from odradek.net.workers import WorkerPool
from odradek.records.compression import LEVEL_DEFAULT, Codec, decompressor
from odradek.records.header import HEADER_SIZE, BatchHeader
from odradek.records.key_values import NotPlain
from odradek.records.produce_rules import KEEPS_CODEC, ProduceRules
from odradek.records.record_size import check_record_sizes
from odradek.records.record_survey import RecordSurvey
from odradek.records.validation import OPENED_BYTES_MAX, ValidationResult, do_not_pause, validate_batch

# Validating this many uncompressed bytes is faster than handing them to a thread.
PROMPT_SIZE_MAX: Final = 64 << 10
# The most compressed batches that the event loop converts per turn: about 1 ms of work at typical batch sizes.
QUICK_BATCHES_MAX: Final = 16
# The uncompressed size limit for those batches, and the highest zstd level that is fast at that size.
QUICK_OPENED_MAX: Final = 64 << 10
QUICK_ZSTD_LEVEL_MAX: Final = 3
# Long enough for a waiting event loop to acquire the GIL.
PAUSE_S: Final = 0.000_05


def pause() -> None:
    """Yield the GIL to the event loop."""
    time.sleep(PAUSE_S)


@final
class Conversions:
    """Runs the batch validation and conversion of one node."""

    __slots__ = ("_opened_bytes_max", "_pause", "_pool", "_quick_count", "_quick_max", "_quick_ms", "inline")

    def __init__(
        self,
        inline: InlineValidation,
        pool: WorkerPool,
        pause: Callable[[], None] = pause,
        opened_bytes_max: int = OPENED_BYTES_MAX,
        quick_max: int = QUICK_BATCHES_MAX,
    ) -> None:
        """`opened_bytes_max` limits the decompressed size of a batch. The event loop converts up to `quick_max` batches per turn."""
        self._opened_bytes_max = opened_bytes_max
        self.inline = inline
        self._quick_max = quick_max
        self._quick_count = 0
        self._quick_ms = 0
        self._pool = pool
        self._pause = pause

    def finish(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, now_ms: int, produce: ProduceStages) -> bool:
        """Validate and convert the batches marked `is_to_look_into`, and store the outcome of each.

        Returns False if work moved to a thread; the frame is then passed back to `produce` later.
        """
        works: list[Work] = []
        pool = self.inline.pool
        set_back_ms = max(int(self.inline.highest_now_ms) - now_ms, 0)
        for part in frame.parts:
            if not part.is_to_look_into:
                continue
            assert part.header is not None, "the header was already checked"
            rules: ProduceRules = part.partition.produce_rules
            work = Work(part, data, rules, now_ms, set_back_ms, self._opened_bytes_max)
            if is_prompt(part.header, rules) and not self.inline.is_for_worker(frame, part.header):
                work.run(do_not_pause)
            elif not self._is_quickly_done(work, part.header, rules, now_ms):
                works.append(work)
                if needs_conversion(part.header, rules):
                    pool = self._pool
        if not works:
            return True
        task = _RequestTask(connection, HeldRequest(connection, frame, data, produce), works, len(data), self._pause)
        pool.submit(task.run, task.finish)
        return False

    def _is_quickly_done(self, work: Work, header: BatchHeader, rules: ProduceRules, now_ms: int) -> bool:
        """Run `work` on the event loop if it is cheap enough. `now_ms` is constant within a turn."""
        if now_ms != self._quick_ms:
            self._quick_ms = now_ms
            self._quick_count = 0
        if self._quick_count >= self._quick_max or not is_quick(header, rules):
            return False
        self._quick_count += 1
        if work.is_done_within(QUICK_OPENED_MAX):
            return True
        # The failed attempt used up this turn's budget.
        self._quick_count = self._quick_max
        return False


def is_prompt(header: BatchHeader, rules: ProduceRules) -> bool:
    """Whether the batch can always be validated inline. A compressed batch cannot, because it may expand to any size."""
    return header.codec() == 0 and rules.target_codec in (KEEPS_CODEC, 0) and header.size <= PROMPT_SIZE_MAX


def is_quick(header: BatchHeader, rules: ProduceRules) -> bool:
    """Whether the batch converts in well under a millisecond, provided it decompresses to at most `QUICK_OPENED_MAX` bytes."""
    # A batch that keeps its codec has already had its chance on the event loop.
    if header.size > QUICK_OPENED_MAX or rules.target_codec in (KEEPS_CODEC, header.codec()):
        return False
    codec, level = rules.target_codec, rules.target_level
    if codec == Codec.ZSTD:
        return level is None or level <= QUICK_ZSTD_LEVEL_MAX
    if codec == Codec.LZ4:
        return level is None or level == LEVEL_DEFAULT[Codec.LZ4]
    return codec != Codec.GZIP


@final
class Work:
    """The validation and conversion of one partition's batch."""

    __slots__ = ("_data", "_now_ms", "_opened_bytes_max", "_part", "_rules", "_set_back_ms")

    def __init__(self, part: ProducedPart, data: bytes, rules: ProduceRules, now_ms: int, set_back_ms: int, opened_bytes_max: int) -> None:
        self._opened_bytes_max = opened_bytes_max
        self._part = part
        self._data = data
        self._rules = rules
        self._now_ms = now_ms
        self._set_back_ms = set_back_ms

    def run(self, pause: Callable[[], None]) -> None:
        """Store the outcome in the part, which nothing else accesses meanwhile."""
        if not self._is_accepted(pause):
            self._part.outcome = self._outcome(self._opened_bytes_max, pause)

    def _is_accepted(self, pause: Callable[[], None]) -> bool:
        """The usual case, a valid batch that keeps its codec. It holds the GIL far less than `validate_batch`."""
        part, header = self._part, self._part.header
        assert header is not None
        if needs_conversion(header, self._rules) or self._rules.has_schema_validation or header.size > self._opened_bytes_max:
            return False
        survey = RecordSurvey()
        body, start, end = self._data, part.start + HEADER_SIZE, part.start + header.size
        try:
            if header.codec() != 0:
                body = decompressor(header.codec())(body[start:end], self._opened_bytes_max)
                start, end = 0, len(body)
                check_record_sizes(body, self._rules.record_bytes_max, pause)
            survey.start(start, end, header.record_count, header.base_timestamp)
            survey.scan_all(body, pause)
        except CorruptRecords, NotPlain, OversizedRecord:
            return False
        return accept_surveyed(survey, part, header, self._data, self._rules, self._now_ms)

    def is_done_within(self, opened_bytes_max: int) -> bool:
        """Like `run`, but return False and store nothing if the records decompress to more than `opened_bytes_max`."""
        outcome = self._outcome(min(opened_bytes_max, self._opened_bytes_max), do_not_pause)
        if outcome.error_code is ErrorCode.MESSAGE_TOO_LARGE:
            return False
        self._part.outcome = outcome
        return True

    def _outcome(self, opened_bytes_max: int, pause: Callable[[], None]) -> ValidationResult:
        part = self._part
        return validate_batch(
            self._data,
            self._rules,
            self._now_ms,
            opened_bytes_max,
            position=part.start,
            set_back_ms=self._set_back_ms,
            pause=pause,
            key_ids=part.key_ids,
            value_ids=part.value_ids,
        )


@final
class _RequestTask:
    """The batches of one request in a worker. Its `size` counts towards `queued.max.request.bytes` meanwhile."""

    def __init__(self, connection: FrameConnection, request: HeldRequest, works: list[Work], size: int, pause: Callable[[], None]) -> None:
        self._connection = connection
        self._request = request
        self._works = works
        self._size = size
        self._pause = pause
        self._cpu_ns = 0
        connection.budget.used += size

    def run(self) -> None:
        started_ns = time.thread_time_ns()
        for work in self._works:
            if not self._request.is_over:
                work.run(self._pause)
        self._cpu_ns = time.thread_time_ns() - started_ns

    def finish(self, error: BaseException | None) -> None:
        self._connection.budget.give_back(self._size)
        self._connection.worker_ns = self._cpu_ns
        if error is None:
            self._request.go_on()
        else:
            # A bug, or a codec that is not installed.
            self._request.give_up("a produce request could not be converted", error)
