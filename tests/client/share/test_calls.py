"""`ShareConsumer.process` during outages, against a model of the broker and on virtual time."""

import random
from collections import Counter
from types import SimpleNamespace

import pytest

from odradek.client import AcknowledgeType, Retry
from odradek.client.processing.core.options import OUTAGE_LIMIT_S
from odradek.client.share.core.calls import LAST_DELIVERY
from odradek.client.share.handlers import Processing
from odradek.client.share.record import ShareRecord
from tests.sampling import random_seed

STEP_S = 0.25


def run_queue(job_count, error_of, *, concurrency=4, retry=None, loses_locks=False):
    """`error_of` takes the offset and the time. Return the dead letters, the number of calls, and when the queue was empty."""
    rng = random.Random(random_seed())
    processing = Processing(print, rng, concurrency=concurrency, retry=retry, pause_on_outage=True, outage_limit_s=OUTAGE_LIMIT_S)
    calls, deliveries, dead, call_count, now_s = processing.calls, Counter(), set(), 0, 0.0
    available_s = dict.fromkeys(range(job_count), 0.0)

    def deliver(offset):
        del available_s[offset]
        deliveries[offset] += 1
        lock = SimpleNamespace(is_lost=False, is_acknowledged=False, is_seen=False)
        return ShareRecord("jobs", 0, offset, 0, None, None, (), deliveries[offset], lock)

    while available_s or calls.held:
        assert now_s < 10 * OUTAGE_LIMIT_S
        for record in calls.held.values():
            if loses_locks and not record._lock.is_lost and rng.random() < 0.01:
                record._lock.is_lost = True
                deliveries[record.offset] -= 1
                available_s[record.offset] = now_s
        started = calls.start_due(now_s)
        due = sorted(offset for offset, at_s in available_s.items() if at_s <= now_s)
        started += calls.add(map(deliver, due[: calls.wanted_count()]))
        assert len(calls.running) <= concurrency
        for call in started:
            offset, call_count = call.record.offset, call_count + 1
            error = error_of(offset, now_s)
            if error is None:
                calls.succeed(call)
                continue
            outcome = calls.fail(call, processing.failure_of(call, error), now_s)
            if outcome is AcknowledgeType.RELEASE and deliveries[offset] < LAST_DELIVERY:
                available_s[offset] = now_s + 2 ** (deliveries[offset] - 1)
            elif isinstance(outcome, AcknowledgeType):
                dead.add(offset)
        now_s += STEP_S
    return dead, call_count, now_s


@pytest.mark.parametrize("loses_locks", [False, True])
@pytest.mark.parametrize("retry", [None, Retry(attempts=3)])
@pytest.mark.parametrize("concurrency", [1, 4, 30])
@pytest.mark.parametrize("job_count", [1, 3, 200])
def test_outage_of_ten_minutes_causes_no_dead_letter(job_count, concurrency, retry, loses_locks):
    def error_of(_, now_s):
        return ConnectionRefusedError() if now_s < 600 else None

    dead, call_count, end_s = run_queue(job_count, error_of, concurrency=concurrency, retry=retry, loses_locks=loses_locks)

    assert dead == set()
    assert end_s < 700
    assert loses_locks or call_count < job_count + 150


def test_run_of_bad_records_does_not_pause_the_queue():
    dead, _, end_s = run_queue(200, lambda offset, _: ValueError() if offset < 100 else None)

    assert dead == set(range(100))
    assert end_s < 60


def test_failing_record_is_a_dead_letter_soon_while_others_succeed():
    dead, _, end_s = run_queue(400, lambda offset, _: RuntimeError() if offset in (3, 4, 5) else None)

    assert dead == {3, 4, 5}
    assert end_s < 60


def test_record_that_never_succeeds_is_a_dead_letter_after_the_limit():
    dead, _, end_s = run_queue(1, lambda *_: RuntimeError())

    assert dead == {0}
    assert OUTAGE_LIMIT_S < end_s < OUTAGE_LIMIT_S + 60
