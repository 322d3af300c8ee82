"""Batches whose records are looked into before they are staged, or compressed as the topic wants it: in threads, unless it is soon done.

A topic with a codec of its own has every batch of its producers decompressed and compressed anew. That can take a second at a high level,
and nobody else on the loop may feel it. The codecs let other threads run meanwhile, and the look at the records pauses now and then.

The usual batch of a producer takes a twentieth of a millisecond, and the way to a thread and back several times as long. So the loop itself
converts some of those in each turn; what else comes in that turn goes to the threads.

Nothing of a request is staged before all of its batches are ready (`held_request`).

The pool's threads are few, so that the loop keeps a core: work that finds none free waits in order.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.broker.produce.held_request import HeldRequest
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.net.frame_connection import FrameConnection
from odradek.records.compression import LEVEL_DEFAULT, Codec
from odradek.records.header import BatchHeader
from odradek.records.produce_rules import KEEPS_CODEC, ProduceRules
from odradek.records.validation import OPENED_BYTES_MAX, RECORD_OVERHEAD_BYTES, ValidationResult, do_not_pause, validate_batch

# More would only take the cores from whoever else works on the machine.
THREADS_MAX: Final = 4
# Uncompressed records of so many bytes are looked through in less time than a thread takes to hear of them.
PROMPT_SIZE_MAX: Final = 64 << 10
# Compressed batches that the loop converts itself in one turn: a millisecond of work, where they have the size that producers give them.
QUICK_BATCHES_MAX: Final = 16
# Their records, uncompressed, and the highest level of zstd that is quick with so many.
QUICK_OPENED_MAX: Final = 64 << 10
QUICK_ZSTD_LEVEL_MAX: Final = 3
# Long enough that a loop that waits for Python's lock gets it.
PAUSE_S: Final = 0.000_05


def conversion_threads() -> Executor:
    """A pool that makes its threads when there is something to convert, which on most nodes is never."""
    count = max(1, min(THREADS_MAX, (os.cpu_count() or 1) - 1))
    return ThreadPoolExecutor(count, thread_name_prefix="odradek-conversion")


def pause() -> None:
    """Let the loop run."""
    time.sleep(PAUSE_S)


@final
class Conversions:
    """The requests of one node whose batches are being looked into."""

    __slots__ = ("_loop", "_opened_bytes_max", "_pause", "_quick_count", "_quick_max", "_quick_ms", "_threads")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        threads: Executor,
        pause: Callable[[], None] = pause,
        opened_bytes_max: int = OPENED_BYTES_MAX,
        quick_max: int = QUICK_BATCHES_MAX,
    ) -> None:
        """The records of a batch may take `opened_bytes_max` in memory. The loop converts `quick_max` batches itself in a turn."""
        self._opened_bytes_max = opened_bytes_max
        self._quick_max = quick_max
        self._quick_count = 0
        self._quick_ms = 0
        self._loop = loop
        self._threads = threads
        self._pause = pause

    def finish(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, now_ms: int, produce: ProduceStages) -> bool:
        """Look into the batches of `frame` that `is_to_look_into` names, and note the outcome of each.

        If that takes a while, this returns False, and `produce` gets the frame back later.
        """
        works: list[Work] = []
        for part in frame.parts:
            if not part.is_to_look_into:
                continue
            assert part.header is not None, "the header has said so"
            rules: ProduceRules = part.partition.produce_rules
            work = Work(part, data, rules, now_ms, self._opened_bytes_max)
            if is_prompt(part.header, rules):
                work.run(do_not_pause)
            elif not self._is_quickly_done(work, part.header, rules, now_ms):
                works.append(work)
        if not works:
            return True
        request = HeldRequest(connection, frame, data, produce)
        self._loop.run_in_executor(self._threads, _run_all, works, self._pause).add_done_callback(partial(_go_on, request))
        return False

    def _is_quickly_done(self, work: Work, header: BatchHeader, rules: ProduceRules, now_ms: int) -> bool:
        """Do `work` here if that holds nobody up; `now_ms` stands still in a turn."""
        if now_ms != self._quick_ms:
            self._quick_ms = now_ms
            self._quick_count = 0
        if self._quick_count >= self._quick_max or not is_quick(header, rules):
            return False
        self._quick_count += 1
        if work.is_done_within(QUICK_OPENED_MAX + RECORD_OVERHEAD_BYTES * header.record_count):
            return True
        # To find that out was work enough for one turn.
        self._quick_count = self._quick_max
        return False


def is_prompt(header: BatchHeader, rules: ProduceRules) -> bool:
    """Whether the batch can be looked into between two requests. What is compressed can hold any amount."""
    return header.codec() == 0 and rules.target_codec in (KEEPS_CODEC, 0) and header.size <= PROMPT_SIZE_MAX


def is_quick(header: BatchHeader, rules: ProduceRules) -> bool:
    """Whether the batch is converted in a fraction of a millisecond, if no more comes out of it than `QUICK_OPENED_MAX`."""
    if header.size > QUICK_OPENED_MAX:
        return False
    codec, level = rules.target_codec, rules.target_level
    if codec == Codec.ZSTD:
        return level is None or level <= QUICK_ZSTD_LEVEL_MAX
    if codec == Codec.LZ4:
        return level is None or level == LEVEL_DEFAULT[Codec.LZ4]
    return codec != Codec.GZIP


@final
class Work:
    """The look into the batch of one partition."""

    __slots__ = ("_data", "_now_ms", "_opened_bytes_max", "_part", "_rules")

    def __init__(self, part: ProducedPart, data: bytes, rules: ProduceRules, now_ms: int, opened_bytes_max: int) -> None:
        self._opened_bytes_max = opened_bytes_max
        self._part = part
        self._data = data
        self._rules = rules
        self._now_ms = now_ms

    def run(self, pause: Callable[[], None]) -> None:
        """Note the outcome. Nobody else touches the part meanwhile."""
        self._part.outcome = self._outcome(self._opened_bytes_max, pause)

    def is_done_within(self, opened_bytes_max: int) -> bool:
        """As `run`, if the records take no more memory than that; else nothing is noted."""
        outcome = self._outcome(min(opened_bytes_max, self._opened_bytes_max), do_not_pause)
        if outcome.error_code is ErrorCode.MESSAGE_TOO_LARGE:
            return False
        self._part.outcome = outcome
        return True

    def _outcome(self, opened_bytes_max: int, pause: Callable[[], None]) -> ValidationResult:
        return validate_batch(self._data, self._rules, self._now_ms, opened_bytes_max, position=self._part.start, pause=pause)


def _run_all(works: Sequence[Work], pause: Callable[[], None]) -> None:
    for work in works:
        work.run(pause)


def _go_on(request: HeldRequest, finished: asyncio.Future[None]) -> None:
    if finished.cancelled():
        return
    error = finished.exception()
    if error is None:
        request.go_on()
    else:
        # A mistake of ours, or a codec that is not installed.
        request.give_up("a produce request could not be converted", error)
