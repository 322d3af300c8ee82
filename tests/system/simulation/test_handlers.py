"""`Consumer.process` keeps its guarantees under faults. More seeds: `python -m tests.simulator.simulate --scenario handlers`."""

import pytest

from odradek.client.processing.core import backlog, finished_offsets
from tests.simulator.cluster_simulation import plan_of
from tests.simulator.handler_simulation import simulate_handlers

SECONDS = 10


@pytest.mark.parametrize("seed", [0, 9])
def test_handlers_keep_their_guarantees(seed):
    outcome = simulate_handlers(seed, plan_of(seed, SECONDS))

    assert outcome.failure is None, outcome.scenario()
    assert min(outcome.counts[name] for name in ("records", "dead letters")) > 0, outcome.counts


@pytest.mark.sampled(one_in=3)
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

    assert guarantee in str(simulate_handlers(0, plan_of(0, SECONDS)).failure)
