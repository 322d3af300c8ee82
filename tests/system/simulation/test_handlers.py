"""`Consumer.process` keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario handlers`."""

import pytest

from odradek.client.processing.core import backlog, finished_offsets
from odradek.client.processing.core.batches import BatchBuilder
from odradek.client.processing.core.outage import OutageDetector, Verdict
from odradek.client.processing.core.rate_limit import RateLimit
from tests.simulator.checkers import handler_history
from tests.simulator.cluster_simulation import plan_of
from tests.simulator.handler_simulation import simulate_handlers

SECONDS = 10
# No member is killed in these, so no repeat is excused.
GENTLE_SEEDS = range(0, 16, 2)


@pytest.mark.parametrize("seed", [0, 9])
def test_handlers_keep_their_guarantees(seed):
    outcome = simulate_handlers(seed, plan_of(seed, SECONDS))

    assert outcome.failure is None, outcome.scenario()
    assert min(outcome.counts[name] for name in ("records", "dead letters")) > 0, outcome.counts


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "name", "replacement", "guarantee"),
    [
        (backlog.Backlog, "commits", lambda self, positions: positions, "commits only finished records"),
        (finished_offsets, "to_metadata", lambda finished, bytes_max: "", "no repeat without a kill"),
    ],
    ids=["positions are committed", "no metadata"],
)
def test_simulator_finds_a_planted_bug(monkeypatch, target, name, replacement, guarantee):
    monkeypatch.setattr(target, name, replacement)

    failures = (simulate_handlers(seed, plan_of(seed, SECONDS)).failure for seed in GENTLE_SEEDS)

    assert any(guarantee in str(failure) for failure in failures)


@pytest.mark.parametrize("seed", [2, 7], ids=["records", "batches"])
def test_handlers_keep_their_guarantees_through_an_outage(seed):
    outcome = simulate_handlers(seed, plan_of(seed, SECONDS))

    assert outcome.failure is None, outcome.scenario()
    assert min(outcome.counts[name] for name in ("dead letters", "calls in the outage", "requested delays")) > 0, outcome.counts


def reversed_batch(self, free_slots, now_s, start=BatchBuilder.start):
    batch = start(self, free_slots, now_s)
    if batch is not None:
        batch.jobs.reverse()
    return batch


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "name", "replacement", "guarantee"),
    [
        (OutageDetector, "on_failure", lambda *arguments, **keywords: Verdict.COUNT, "an outage causes no dead letter"),
        (RateLimit, "on_call", lambda self, now_s: None, "rate limit"),
        (RateLimit, "defer_until", lambda self, time_s: None, "Retry-After"),
        (BatchBuilder, "start", reversed_batch, "order"),
    ],
    ids=["an outage uses attempts", "no rate limit", "Retry-After delays only its record", "batches are reversed"],
)
def test_simulator_finds_a_planted_bug_in_the_options_for_services(monkeypatch, target, name, replacement, guarantee):
    monkeypatch.setattr(target, name, replacement)

    failures = (simulate_handlers(seed, plan_of(seed, SECONDS)).failure for seed in (6, 2, 14, 10))

    assert any(guarantee in str(failure) for failure in failures)


def test_run_does_not_depend_on_the_path_of_the_checkout(monkeypatch):
    here = simulate_handlers(0, plan_of(0, SECONDS))
    handler = handler_history.recorded_call.__wrapped__
    monkeypatch.setattr(handler, "__code__", handler.__code__.replace(co_filename="/elsewhere/handler_history.py"))

    assert simulate_handlers(0, plan_of(0, SECONDS)).digest == here.digest
