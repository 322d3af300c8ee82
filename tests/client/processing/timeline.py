"""Runs the dispatcher of `Consumer.process` on virtual time, with a function in place of the handler, and records every call."""

import math
import random
from collections import deque
from heapq import heappop, heappush
from typing import NamedTuple

from odradek.client import ConsumerRecord, Retry, RetryAfter, TopicPartition
from odradek.client.consumer.core.positions import Positions
from odradek.client.processing.core.backlog import Backlog
from odradek.client.processing.core.dispatcher import Dispatcher
from odradek.client.processing.core.options import ProcessOptions

DEFAULTS = {
    "concurrency": 8,
    "order": "key",
    "retry": Retry(),
    "timeout_s": None,
    "dead_letter": "orders.dead",
    "buffer_records": 20_000,
    "buffer_bytes": 64 << 20,
}


class RecordedCall(NamedTuple):
    start_s: float
    end_s: float
    offsets: list[int]
    error: Exception | None


class Timeline:
    """`log` has the arrival time and the key of each record. `service` maps offsets and a time to a duration and an error."""

    def __init__(self, log, service, rng=None, **options):
        self.now_s = 0.0
        self.calls = []
        # The time at which each record succeeded, and the time and the attempts of each dead letter.
        self.succeeded = {}
        self.dead_letters = {}
        self._log = log
        self._service = service
        options = ProcessOptions(**DEFAULTS | options)
        self._positions = Positions()
        self.backlog = Backlog(options, self._positions)
        self.dispatcher = Dispatcher(options, self.backlog, rng or random.Random(0))
        self._endings = []
        self._assign()

    def _assign(self):
        self._positions.assign([TopicPartition("orders", 0)])
        (state,) = self._positions.states()
        state.seek(0, 0)
        self._partition = self.backlog.of(state)
        finished = self.succeeded.keys() | self.dead_letters.keys()
        self._unread = deque(offset for offset in range(len(self._log)) if offset not in finished)

    def rebalance(self):
        """Revoke the partition, wait for its calls, and assign it again."""
        self.backlog.release([self._partition])
        self.dispatcher.forget_released()
        while self._endings:
            self._end_call()
        self.backlog.drop(self._partition)
        self.dispatcher.on_partition_dropped()
        self._positions.assign([])
        self._assign()

    def run(self, until_s=math.inf):
        """Run until the time, or until nothing more can happen."""
        while True:
            self._fetch()
            self.dispatcher.advance(self.now_s)
            self._start_calls()
            ending_s = self._endings[0][0] if self._endings else math.inf
            arrival_s = self._log[self._unread[0]][0] if self._unread else math.inf
            next_s = min(ending_s, self.dispatcher.deadline_s(self.now_s), arrival_s if arrival_s > self.now_s else math.inf)
            if next_s >= until_s:
                return self
            self.now_s = next_s
            if next_s == ending_s:
                self._end_call()

    def _fetch(self):
        state = self._partition.state
        while self._unread and self._log[self._unread[0]][0] <= self.now_s:
            count = self.backlog.allowance(self._partition, 500)
            records = []
            while len(records) < count and self._unread and self._log[self._unread[0]][0] <= self.now_s:
                offset = self._unread.popleft()
                records.append(ConsumerRecord("orders", 0, offset, 0, self._log[offset][1], b""))
            if not records:
                return
            self.backlog.take(self._partition, records, 0)
            state.seek(records[-1].offset + 1, 0)

    def _start_calls(self):
        while self.dispatcher.startable_count(self.now_s) and (call := self.dispatcher.start_next(self.now_s)) is not None:
            offsets = [job.record.offset for job in call.jobs]
            duration_s, error = self._service(offsets, self.now_s)
            self.calls.append(RecordedCall(self.now_s, self.now_s + duration_s, offsets, error))
            heappush(self._endings, (self.now_s + duration_s, call.number, call, self.calls[-1]))

    def _end_call(self):
        self.now_s, _, call, recorded = heappop(self._endings)
        if recorded.error is None:
            assert self.succeeded.keys().isdisjoint(recorded.offsets), "a record succeeded twice"
            self.succeeded |= dict.fromkeys(recorded.offsets, self.now_s)
            self.dispatcher.succeed(call, self.now_s)
        elif isinstance(recorded.error, RetryAfter):
            self.dispatcher.defer(call, recorded.error.seconds, self.now_s)
        elif self.dispatcher.fail(call, recorded.error, self.now_s) is None:
            (offset,) = recorded.offsets
            self.dead_letters[offset] = (self.now_s, call.job.failed_attempts)
            self.dispatcher.finish_dead_letter(call.job)
            self.dispatcher.release(call)


def backlog_of(count, key_count=None):
    return [(0.0, str(offset % (key_count or count)).encode()) for offset in range(count)]


def service(*, down=(0, 0), outage_error=ConnectionRefusedError, outage_call_s=0.001, bad=(), bad_error=RuntimeError):
    """A service that fails every call that starts in the period `down`, and every call with one of the offsets in `bad`."""

    def call(offsets, now_s):
        if down[0] <= now_s < down[1]:
            return outage_call_s, outage_error()
        return 0.01, bad_error() if any(offset in bad for offset in offsets) else None

    return call
