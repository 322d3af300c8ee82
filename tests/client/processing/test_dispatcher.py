"""The decisions of `Consumer.process` about outages, rate limits, `RetryAfter` and batches, on virtual time."""

import math
import random
from collections import Counter
from functools import partial
from itertools import pairwise

import httpx
import pytest

from odradek.client import Misuse, Retry, RetryAfter
from odradek.client.processing.core.error_kinds import ErrorKind, error_kind
from odradek.client.processing.core.retry_after import requested_delay_s
from tests.client.processing.timeline import Timeline, backlog_of, service
from tests.sampling import random_seed

PausingTimeline = partial(Timeline, pause_on_outage=True)
LIMIT_S = 900
PROBE_INTERVAL_S_MAX = 12


# An independent model of what the options guarantee. It sees only the input and the calls.


def check_lanes(timeline, log, order):
    """Replay the calls against one queue per lane: a call takes the heads of queues that no other call is using."""
    lanes = [{"key": key or offset, "partition": 0, "none": offset}[order] for offset, (_, key) in enumerate(log)]
    finish_s = timeline.succeeded | {offset: time_s for offset, (time_s, _) in timeline.dead_letters.items()}
    busy_until_s = {}
    for call in timeline.calls:
        for lane in {lanes[offset] for offset in call.offsets}:
            queue = [offset for offset in range(len(log)) if lanes[offset] == lane and finish_s[offset] > call.start_s]
            taken = [offset for offset in call.offsets if lanes[offset] == lane]
            assert taken == queue[: len(taken)], call
            assert busy_until_s.get(lane, 0) <= call.start_s, call
            busy_until_s[lane] = call.end_s


def check_limits(calls, concurrency, batch_size, rate):
    for index, call in enumerate(calls):
        assert len(call.offsets) <= (batch_size or 1)
        assert sum(earlier.end_s > call.start_s for earlier in calls[:index]) < concurrency
        if rate is not None:
            assert sum(later.start_s < call.start_s + 1 for later in calls[index:]) <= rate * 1.01 + 1
        if isinstance(call.error, RetryAfter):
            assert not [later for later in calls[index:] if call.end_s < later.start_s < call.end_s + call.error.seconds]


def test_exactly_the_bad_records_become_dead_letters_in_generated_histories():
    rng = random.Random(random_seed())
    for _ in range(150):
        check_generated_history(rng)


def check_generated_history(rng):
    keys = rng.choice([[b"a"], [b"a", b"b", None], [str(number).encode() for number in range(40)]])
    duration_s = rng.choice([0, 5, 600])
    log = sorted(((rng.uniform(0, duration_s), rng.choice(keys)) for _ in range(rng.choice([3, 20, 60]))), key=lambda entry: entry[0])
    bad_share = rng.choice([0, 0.05, 0.5])
    bad = {offset: rng.choice([KeyError, ValueError]) for offset in range(len(log)) if rng.random() < bad_share}
    outage_start_s = rng.uniform(0, duration_s + 0.2)
    outage_end_s = outage_start_s + rng.choice([0, 10, 600])
    outage_error, outage_call_s = rng.choice([(ConnectionError, 0.001), (RuntimeError, 0.05), (TimeoutError, 30)])
    options = {
        "concurrency": rng.choice([1, 3, 64]),
        "batch_size": rng.choice([None, None, 4, 25]),
        "rate": rng.choice([None, None, 5, 200]),
    }
    order = rng.choice(["key", "key", "partition", "none"])
    retry = Retry(attempts=rng.choice([1, 2, 5]), final=KeyError)

    def call(offsets, now_s):
        if outage_start_s <= now_s < outage_end_s:
            return outage_call_s, outage_error()
        errors = [bad[offset]() for offset in offsets if offset in bad]
        if rng.random() < 0.03:
            errors.insert(0, RetryAfter(rng.uniform(0, 2)))
        return rng.uniform(0.001, 0.1), errors[0] if errors else None

    timeline = PausingTimeline(log, call, rng, order=order, retry=retry, outage_limit_s=2 * LIMIT_S, **options)
    for time_s in sorted(rng.uniform(0, outage_end_s) for _ in range(rng.choice([0, 3]))):
        timeline.run(time_s).rebalance()
    timeline.run(until_s=1e6)

    assert (timeline.dead_letters.keys(), timeline.succeeded.keys()) == (bad.keys(), set(range(len(log))) - bad.keys())
    assert (timeline.dispatcher.free_slots, timeline.dispatcher.outage.is_waiting) == (options["concurrency"], False)
    check_lanes(timeline, log, order)
    check_limits(timeline.calls, **options)


# Outages


@pytest.mark.parametrize("error", [ConnectionRefusedError, RuntimeError, ValueError])
@pytest.mark.parametrize("batch_size", [None, 50])
def test_outage_of_a_busy_worker_costs_few_calls_and_no_dead_letter(error, batch_size):
    timeline = PausingTimeline(backlog_of(2_000), service(down=(0.02, 600), outage_error=error), batch_size=batch_size).run(300)
    assert timeline.dispatcher.outage.is_paused
    timeline.run()
    assert (len(timeline.succeeded), timeline.dead_letters) == (2_000, {})
    assert sum(call.error is not None for call in timeline.calls) < 200
    assert max(timeline.succeeded.values()) < 600 + PROBE_INTERVAL_S_MAX + 3


def test_same_outage_uses_up_all_attempts_without_the_option():
    assert len(Timeline(backlog_of(100), service(down=(0, 600))).run().dead_letters) == 100


def test_probes_use_different_records():
    timeline = PausingTimeline(backlog_of(500), service(down=(0, 300))).run(300)
    probes = [call.offsets[0] for call in timeline.calls if call.start_s > 0.3]
    assert len(set(probes)) > 20
    assert all(earlier != later for earlier, later in pairwise(probes))


def test_attempts_that_an_outage_took_before_it_was_detected_are_refunded():
    # The first records fail several times before enough others arrive.
    log = [(0.0, b"first"), *((1.0, str(number).encode()) for number in range(20))]
    timeline = PausingTimeline(log, service(down=(0, 60), bad={0}, bad_error=ValueError)).run()
    assert sum(call.offsets == [0] and call.start_s < 1 for call in timeline.calls) == 3
    first_success_s = min(timeline.succeeded.values())
    assert sum(call.offsets == [0] and call.start_s >= first_success_s for call in timeline.calls) == 5


@pytest.mark.parametrize(("error", "call_s"), [(ConnectionRefusedError, 0.001), (RuntimeError, 0.001), (TimeoutError, 10)])
@pytest.mark.parametrize(
    ("log", "order"),
    [
        ([(0, b"a"), (10, b"b"), (200, b"c"), (500, b"d")], "key"),
        (backlog_of(300), "partition"),
        (backlog_of(300, key_count=1), "key"),
    ],
    ids=["low traffic", "one partition", "one key"],
)
def test_outage_with_few_lanes_causes_no_dead_letter(log, order, error, call_s):
    timeline = PausingTimeline(log, service(down=(1, 601), outage_error=error, outage_call_s=call_s), order=order).run()
    assert (len(timeline.succeeded), timeline.dead_letters) == (len(log), {})


def test_call_that_an_outage_interrupts_is_not_blamed_for_an_earlier_success():
    def call(offsets, now_s):
        if offsets == [1]:
            return 0.01, None
        return 0.1, ConnectionResetError() if now_s < 60 else None

    assert PausingTimeline(backlog_of(2), call).run().succeeded.keys() == {0, 1}


def test_call_that_times_out_after_the_recovery_is_repeated():
    hanging = service(down=(0, 10), outage_error=TimeoutError, outage_call_s=30)
    assert PausingTimeline([(0, b"a"), (15, b"b")], hanging, retry=None).run().succeeded.keys() == {0, 1}


def test_one_success_during_an_outage_causes_no_dead_letter():
    def call(offsets, now_s):
        # The handler skips the newest record, which is the first probe.
        return 0.001, ConnectionRefusedError() if now_s < 300 and offsets != [999] else None

    assert len(PausingTimeline(backlog_of(1_000), call).run().succeeded) == 1_000


@pytest.mark.parametrize("error", [ConnectionError, RuntimeError, ValueError])
def test_bad_record_among_good_ones_gets_exactly_its_attempts(error):
    timeline = PausingTimeline(backlog_of(50), service(bad={7}, bad_error=error)).run()
    assert sum(call.offsets == [7] for call in timeline.calls) == 5
    assert timeline.dead_letters == {7: (pytest.approx(3, abs=0.7), 5)}


def test_record_that_hangs_while_later_ones_succeed_is_bad():
    timeline = PausingTimeline(backlog_of(5), lambda offsets, _: (10, TimeoutError()) if offsets == [1] else (0.01, None)).run(60)
    assert timeline.dead_letters.keys() == {1}


def test_final_errors_are_no_outage():
    timeline = PausingTimeline(backlog_of(500), service(bad=range(500), bad_error=KeyError), retry=Retry(final=KeyError)).run(1)
    assert (len(timeline.dead_letters), len(timeline.calls)) == (500, 500)


@pytest.mark.parametrize("error", [ConnectionError, RuntimeError, ValueError])
def test_good_records_after_thousands_of_bad_ones_are_reached_in_seconds(error):
    timeline = PausingTimeline(backlog_of(2_010), service(bad=range(2_000), bad_error=error), concurrency=64).run(30)
    assert timeline.succeeded.keys() == set(range(2_000, 2_010))
    assert len(timeline.dead_letters) == 2_000


@pytest.mark.parametrize(("error", "end_s"), [(ValueError, LIMIT_S + 10), (RuntimeError, 7 * LIMIT_S)])
def test_run_of_bad_records_that_exceeds_the_buffer_ends_after_the_limit(error, end_s):
    timeline = PausingTimeline(backlog_of(600), service(bad=range(500), bad_error=error), buffer_records=200).run(LIMIT_S)
    assert not timeline.dead_letters
    timeline.run(end_s)
    assert len(timeline.succeeded) == 100
    assert len(timeline.run().dead_letters) == 500


def test_new_record_is_probed_while_a_tail_of_bad_ones_waits():
    log = [*backlog_of(300), (400, b"new")]
    timeline = PausingTimeline(log, service(bad=range(300), bad_error=ValueError)).run(400 + 3 * PROBE_INTERVAL_S_MAX)
    assert (timeline.succeeded.keys(), len(timeline.dead_letters)) == ({300}, 300)


@pytest.mark.parametrize(
    ("error", "options", "end_s"),
    [
        (RuntimeError, {}, LIMIT_S + 3),
        (RuntimeError, {"outage_limit_s": 20}, 23),
        (ValueError, {}, 3),
        (RuntimeError, {"until_caught_up": True}, 3),
    ],
)
def test_bad_record_blocks_the_only_key_for_a_limited_time(error, options, end_s):
    timeline = PausingTimeline(backlog_of(10, key_count=1), service(bad={3}, bad_error=error), **options).run()
    assert (len(timeline.succeeded), timeline.dead_letters[3][0]) == (9, pytest.approx(end_s, abs=1))


def test_outage_of_an_hour_causes_few_dead_letters_and_none_without_a_limit():
    hour = partial(PausingTimeline, backlog_of(1_000), service(down=(0, 3_600)))
    assert len(hour().run().dead_letters) == 15 + 30 + 60
    assert hour(outage_limit_s=None).run().dead_letters == hour(retry=Retry(attempts=None)).run().dead_letters == {}


def test_rebalances_do_not_restart_the_limit():
    timeline = PausingTimeline(backlog_of(50), service(bad=range(50), bad_error=ValueError))
    for time_s in range(100, LIMIT_S, 100):
        timeline.run(time_s).rebalance()
    assert len(timeline.run(LIMIT_S + 5).dead_letters) == 50


def test_wrapped_socket_error_is_a_connection_error():
    wrapped = ValueError()
    wrapped.__cause__ = ExceptionGroup("", [KeyError(), ConnectionResetError()])
    cyclic = RuntimeError()
    cyclic.__cause__ = cyclic
    assert [error_kind(error) for error in (wrapped, KeyError(), cyclic)] == [ErrorKind.CONNECTION, ErrorKind.DATA, ErrorKind.OTHER]


def unavailable():
    return httpx.HTTPStatusError("", request=None, response=httpx.Response(503))


def needed_by(offsets_in_need, error, until_s):
    return lambda offsets, now_s: (0.01, error() if now_s < until_s and not offsets_in_need.isdisjoint(offsets) else None)


def test_other_records_do_not_hide_an_outage_in_generated_histories():
    rng = random.Random(random_seed())
    for _ in range(60):
        interval_s, share = rng.choice([0, 0.1, 20]), rng.choice([0.05, 0.5, 0.95])
        key_count = rng.choice([2, 1_000])
        log = [(offset * interval_s, b"%d" % rng.randrange(key_count)) for offset in range(60)]
        in_need = {offset for offset in range(60) if rng.random() < share}
        options = {"concurrency": rng.choice([1, 16]), "batch_size": rng.choice([None, 8]), "retry": rng.choice([None, Retry()])}
        timeline = PausingTimeline(log, needed_by(in_need, rng.choice([ConnectionRefusedError, unavailable]), 300), rng, **options)
        timeline.run(rng.uniform(0, 600)).rebalance()
        timeline.run(1e6)
        assert (len(timeline.succeeded), timeline.dead_letters, timeline.dispatcher.outage.is_waiting) == (60, {}, False)
        check_lanes(timeline, log, "key")


@pytest.mark.parametrize("error", [ConnectionRefusedError, ConnectionResetError, TimeoutError])
def test_outage_of_one_service_costs_few_probes_and_delays_only_its_records(error):
    timeline = PausingTimeline(backlog_of(400), needed_by(set(range(0, 400, 2)), error, 600)).run(300)
    assert (len(timeline.succeeded), timeline.dispatcher.outage.is_waiting) == (200, True)
    timeline.run(600 + PROBE_INTERVAL_S_MAX + 1)
    assert (len(timeline.succeeded), timeline.dead_letters) == (400, {})
    assert sum(60 < call.start_s < 600 for call in timeline.calls) < 150


def test_records_of_a_service_that_stays_down_fail_slowly_after_the_limit():
    log = [(float(offset), b"%d" % offset) for offset in range(400)]
    timeline = PausingTimeline(log, needed_by(set(range(0, 400, 2)), ConnectionRefusedError, math.inf))
    assert [len(timeline.run(end_s).dead_letters) for end_s in (LIMIT_S, 3_600, 1e5)] == [0, 105, 200]


# Rate limits


def test_rate_is_reached_and_an_idle_period_earns_no_burst():
    log = [*backlog_of(200), *((100.0, key) for _, key in backlog_of(200))]
    starts_s = [call.start_s for call in Timeline(log, service(), rate=50).run().calls]
    assert (starts_s[199], starts_s[399]) == (pytest.approx(4, abs=0.05), pytest.approx(104, abs=0.05))


def test_record_that_always_requests_a_delay_does_not_starve_the_others():
    timeline = Timeline(backlog_of(50), lambda offsets, _: (0.01, RetryAfter(1) if offsets == [0] else None), concurrency=1).run(600)
    assert (len(timeline.succeeded), timeline.dead_letters) == (49, {})
    retries = [call for call in timeline.calls if call.offsets == [0]]
    assert min(later.start_s - earlier.end_s for earlier, later in pairwise(retries)) >= 1


@pytest.mark.parametrize(
    ("value", "expected_s"),
    [
        (2.5, 2.5),
        (" 120 ", 120),
        ("Thu, 01 Jan 1970 00:02:00 GMT", 20),
        ("Thursday, 01-Jan-70 00:02:00 GMT", 20),
        ("Thu Jan  1 00:02:00 1970", 20),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0),
        (-5, 0),
        ("9" * 400, 3_600),
        (10**400, 3_600),
        (None, 1),
        ("", 1),
        ("soon", 1),
        (math.nan, 1),
    ],
    ids=lambda value: str(value)[:32],
)
def test_retry_after_accepts_seconds_and_http_dates(value, expected_s):
    assert requested_delay_s(value, unix_time_s=100) == expected_s


def test_retry_after_rejects_other_types():
    with pytest.raises(Misuse, match="seconds or the text"):
        RetryAfter({"Retry-After": "3"})


# Batches


def test_batches_of_one_slot_follow_the_log_and_hold_several_records_of_a_key():
    timeline = Timeline(backlog_of(10, key_count=3), service(), concurrency=1, batch_size=4, batch_wait_s=2).run()
    assert [(call.start_s, call.offsets) for call in timeline.calls] == [(0, [0, 1, 2, 3]), (0.01, [4, 5, 6, 7]), (2.02, [8, 9])]


def test_batches_share_few_keys_among_the_slots():
    calls = Timeline(backlog_of(800, key_count=8), service(), concurrency=4, batch_size=50).run().calls
    assert Counter((call.start_s, len(call.offsets)) for call in calls) == {(start_s, 50): 4 for start_s in (0, 0.01, 0.02, 0.03)}


@pytest.mark.parametrize("bad_offset", [0, 100, 255])
def test_failing_batch_is_bisected_without_a_pause(bad_offset):
    timeline = PausingTimeline(backlog_of(512), service(bad={bad_offset}), concurrency=1, batch_size=256, batch_wait_s=0).run(5)
    failed_sizes = [len(call.offsets) for call in timeline.calls if call.error]
    assert failed_sizes == [256, 128, 64, 32, 16, 8, 4, 2, 1, 1, 1, 1, 1]
    assert (timeline.dead_letters.keys(), max(timeline.succeeded.values()) < 0.2) == ({bad_offset}, True)
