"""The share partition state machine. Its agreement with Kafka is tested by `differential/scripts_share_fetch.py`."""

import random
from contextlib import suppress

import pytest

from odradek.base.errors import RequestRefused
from odradek.broker.share.acknowledgements import ACCEPT, GAP, REJECT, RELEASE, RENEW
from odradek.broker.share.acquisition import Demand, FetchedBatches
from odradek.broker.share.in_flight import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, WRITING, is_complete
from odradek.broker.share.rules import DeliveryRules
from odradek.broker.share.share_partition import MERGED_RUNS_MIN, NO_OFFSET, RETRY_MS, RUNS_MAX, SharePartition, state_batches
from odradek.coordinator.share.state import SharePartitionState, StateBatch, combine, with_requeued
from odradek.protocol.messages.share_fetch import AcknowledgementBatch
from odradek.protocol.share_requeue import REQUEUE, REQUEUED

RULES = DeliveryRules()
LOG = [(first, first + 9) for first in range(0, 100, 10)]


def acquire(state, member="a", records_max=10, *, log=LOG, rules=RULES, now_ms=0, is_record_limit=False):
    """Acquire from `log`, of which the state machine sees only as much as it requests."""
    offset = state.fetch_offset(rules)
    rest = [it for it in log if it[1] >= offset]
    if offset == NO_OFFSET or not rest:
        return []
    last_wanted = state.last_offset_wanted(max(offset, rest[0][0]), records_max, rules)
    batches = FetchedBatches()
    for first, last in rest:
        batches.first_offsets.append(first)
        batches.last_offsets.append(last)
        if last >= last_wanted:
            break
    return state.acquire(Demand(member, records_max, 500, is_record_limit), batches, rules, now_ms)


def acknowledge(state, first, last, kind, *, member="a", rules=RULES, now_ms=0):
    return state.acknowledge(member, [AcknowledgementBatch(first, last, [kind])], rules, now_ms)


def test_released_records_wait_for_their_state_write():
    state = SharePartition(0)
    acquire(state)
    transition = acknowledge(state, 0, 9, RELEASE)

    assert acquire(state, "b") == [(10, 19, 1)]
    state.commit(transition, RULES, 0)
    assert acquire(state, "b") == [(0, 9, 2)]


def test_unseen_release_needs_no_write_and_has_no_backoff():
    state, rules = SharePartition(0), DeliveryRules(backoff_ms=1_000, delivery_count_limit=2)
    for _ in range(3):
        assert acquire(state, rules=rules) == [(0, 9, 1)]
        assert state.acknowledge("a", [AcknowledgementBatch(0, 9, [RELEASE], is_unseen=True)], rules, 0) == []


@pytest.mark.parametrize(("dead_letter_topic", "waiting"), [("", []), ("dlq.jobs", [(0, 3)]), (None, [(0, 3)])])
def test_rejected_records_are_discarded_only_without_a_dlq(dead_letter_topic, waiting):
    state, rules = SharePartition(0), DeliveryRules(dead_letter_topic=dead_letter_topic)
    acquire(state)
    state.roll_back(acknowledge(state, 0, 5, REJECT, rules=rules), 0)
    for first, last, kind in ((0, 3, REJECT), (4, 5, ACCEPT), (6, 9, GAP)):
        state.commit(acknowledge(state, first, last, kind, rules=rules), rules, 0)

    assert [(run.first_offset, run.last_offset) for run in state.dead_letters()] == waiting


def test_gap_counts_only_the_unfinished_offsets():
    state = SharePartition(0)
    acquire(state)
    state.commit(acknowledge(state, 2, 5, ACCEPT), RULES, 0)

    assert state.on_log_start(15) == 11


def test_member_keeps_its_lock_if_the_write_fails():
    state = SharePartition(0)
    acquire(state)
    state.roll_back(acknowledge(state, 0, 9, ACCEPT), 0)

    assert state_batches(acknowledge(state, 0, 9, ACCEPT)) == ((0, 9, ACKNOWLEDGED, 1),)


def test_failed_write_of_an_expired_lock_is_retried():
    state = SharePartition(0)
    acquire(state)
    state.roll_back(state.expire(RULES, 30_000), 30_000)

    with pytest.raises(RequestRefused):
        acknowledge(state, 0, 9, ACCEPT)
    assert state.deadline_ms == 30_000 + RETRY_MS
    assert state_batches(state.expire(RULES, state.deadline_ms)) == ((0, 9, AVAILABLE, 1),)


def test_renewal_extends_only_the_renewed_locks():
    state = SharePartition(0)
    acquire(state)
    assert acknowledge(state, 2, 3, RENEW, now_ms=20_000) == []

    assert state_batches(state.expire(RULES, 30_000)) == ((0, 1, AVAILABLE, 1), (4, 9, AVAILABLE, 1))
    assert state.deadline_ms == 50_000


def test_backoff_doubles_up_to_its_maximum():
    rules, state, now_ms = DeliveryRules(backoff_ms=100, backoff_max_ms=350), SharePartition(0), 0
    for count, backoff_ms in enumerate((100, 200, 350, 350), 1):
        assert acquire(state, log=[(0, 0)], rules=rules, now_ms=now_ms) == [(0, 0, count)]
        state.commit(acknowledge(state, 0, 0, RELEASE, rules=rules), rules, now_ms)
        now_ms += backoff_ms
        state.expire(rules, now_ms - 1)
        assert acquire(state, log=[(0, 0)], rules=rules) == []
        state.expire(rules, now_ms)


def drain_with_one_delayed_record(rules):
    """Release offset 0, and accept everything else until the partition stops delivering."""
    state, log = SharePartition(0), [(first, first + 9) for first in range(0, 3_000, 10)]
    acquire(state, records_max=1, log=log, rules=rules, is_record_limit=True)
    state.commit(acknowledge(state, 0, 0, RELEASE, rules=rules), rules, 0)
    while ranges := acquire(state, log=log, rules=rules):
        for first, last, _ in ranges:
            state.commit(acknowledge(state, first, last, ACCEPT, rules=rules), rules, 0)
    return state, log


def test_delayed_record_does_not_hold_up_the_others():
    rules = DeliveryRules(backoff_ms=1_000, record_locks_max=100)
    state, log = drain_with_one_delayed_record(rules)

    assert (state.records.start_offset, state.records.end_offset, state.records.complete_count) == (0, 3_000, 2_999)
    assert len(state.records.runs) <= MERGED_RUNS_MIN
    state.expire(rules, 1_000)
    assert state.last_offset_wanted(0, 500, rules) == 9, "the response must not span the complete records"
    assert acquire(state, log=log, rules=rules) == [(0, 0, 2)]
    state.commit(acknowledge(state, 0, 0, ACCEPT, rules=rules), rules, 0)
    assert state.records.start_offset == 3_000


@pytest.mark.parametrize(("count", "offset"), [(RUNS_MAX - 1, RUNS_MAX - 1), (RUNS_MAX, NO_OFFSET)])
def test_runs_that_cannot_be_merged_are_limited(count, offset):
    complete = [StateBatch(offset, offset, ACKNOWLEDGED, 1 + offset % 2) for offset in range(1, count)]
    state = SharePartition(0, [StateBatch(0, 0, ARCHIVING, 5), *complete])

    assert state.fetch_offset(DeliveryRules(backoff_ms=1_000)) == offset


def test_offsets_without_stored_state_are_delivered_as_new():
    state = SharePartition(0, [StateBatch(0, 4, ARCHIVED, 1), StateBatch(20, 24, ACKNOWLEDGED, 1), StateBatch(25, 29, AVAILABLE, 1)])

    assert acquire(state, records_max=25) == [(5, 19, 1), (25, 29, 2), (30, 39, 1)]


def test_compacted_offsets_are_skipped():
    state = SharePartition(0, [StateBatch(0, 9, AVAILABLE, 1)])

    assert acquire(state, log=[(10**12, 10**12 + 1)]) == [(10**12, 10**12 + 1, 1)]
    assert state.records.start_offset == 10**12


def test_log_start_does_not_drop_pending_dead_letters():
    rules, state = DeliveryRules(dead_letter_topic="dlq.t"), SharePartition(0)
    acquire(state)
    state.commit(acknowledge(state, 3, 3, REJECT, rules=rules), rules, 0)

    state.on_log_start(50)

    assert (state.records.start_offset, state.fetch_offset(rules)) == (3, 50)
    state.commit(state.on_dead_lettered(3, 3), rules, 0)
    assert state.records.start_offset == 50


@pytest.mark.parametrize("seed", range(40))
def test_random_histories_complete_every_record(seed):
    """With compaction gaps, failed writes and reloads, each record is accepted or dead-lettered, and only a requeue delivers it again."""
    rng = random.Random(seed)
    rules = DeliveryRules(
        record_locks_max=30, delivery_count_limit=rng.randint(2, 6), backoff_ms=rng.choice((0, 50)), dead_letter_topic="d"
    )
    log, offset = [], 0
    while offset < 200:
        first = offset + rng.choice((0, 0, 0, 40))
        offset = first + rng.randint(1, 12)
        log.append((first, offset - 1))
    state, stored, start, writes, held, finished = SharePartition(0), [], 0, [], [], set()
    for step in range(20_000):
        now_ms, choice = step * 500, rng.random()
        if choice < 0.3:
            member = rng.choice("ab")
            for first, last, count in acquire(
                state, member, rng.randint(1, 25), log=log, rules=rules, now_ms=now_ms, is_record_limit=rng.random() < 0.5
            ):
                assert count <= rules.delivery_count_limit
                assert finished.isdisjoint(range(first, last + 1))
                held.append((member, first, last))
        elif choice < 0.6 and held:
            member, first, last = held.pop(rng.randrange(len(held)))
            types = rng.choices((ACCEPT, RELEASE, REJECT), (5, 4, 1), k=last - first + 1)
            try:
                writes.append(state.acknowledge(member, [AcknowledgementBatch(first, last, types)], rules, now_ms))
            except RequestRefused:
                continue
        elif choice < 0.9 and writes:
            transition = writes.pop(0)
            if transition and transition[0].next_state == REQUEUED:
                requeued = with_requeued(SharePartitionState(0, start, tuple(stored)), state_batches(transition))
                start, stored = requeued.start_offset, list(requeued.batches)
                finished.difference_update(it for run in transition for it in range(run.first_offset, run.last_offset + 1))
                state.commit(transition, rules, now_ms)
                continue
            if rng.random() < 0.1:
                state.roll_back(transition, now_ms)
                continue
            batches, start = state_batches(transition), max(start, state.records.start_offset)
            stored = combine([*stored, *batches], start)
            finished.update(it for batch in batches if is_complete(batch[2]) for it in range(batch[0], batch[1] + 1))
            state.commit(transition, rules, now_ms)
        elif choice < 0.91 and finished and step < 2_000:
            first = rng.choice(sorted(finished))
            with suppress(RequestRefused):
                writes.append(state.requeue([AcknowledgementBatch(first, first + rng.randrange(3), [REQUEUE])]))
        elif choice < 0.995:
            writes.append(state.expire(rules, now_ms))
            writes.append([it for run in state.dead_letters() for it in state.on_dead_lettered(run.first_offset, run.last_offset)])
            writes = [it for it in writes if it]
        else:
            state, writes, held = SharePartition(start, stored), [], []
        records = state.records
        assert [run.first_offset for run in records.runs] + [records.end_offset] == [records.start_offset] + [
            run.last_offset + 1 for run in records.runs
        ]
        assert records.complete_count == sum(
            it.size for it in records.runs if is_complete(it.next_state if it.state == WRITING else it.state)
        )
        if records.start_offset == offset:
            break
    assert state.records.start_offset == offset
    assert finished >= {it for first, last in log for it in range(first, last + 1)}
    assert all(batch.delivery_state != ARCHIVING for batch in stored)
