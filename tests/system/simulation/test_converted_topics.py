"""A node keeps its promises to producers whose batches it compresses anew, in threads or between two requests, whatever happens to it."""

from __future__ import annotations

from functools import partial

import pytest

from odradek.broker import assembly
from odradek.broker.produce import conversions
from odradek.records.validation import validate_batch
from tests.system.simulation.aimed_scenarios import converted_topics


# In others hardly anybody writes to a topic that converts.
@pytest.mark.parametrize(("seed", "is_in_threads"), [(2, True), (3, False)], ids=["in threads", "at once"])
def test_producers_of_converted_topics_lose_nothing(seed: int, is_in_threads: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    converted: list[int] = []

    def counted(*arguments, **options):
        converted.append(1)
        return validate_batch(*arguments, **options)

    monkeypatch.setattr(conversions, "validate_batch", counted)
    if is_in_threads:
        monkeypatch.setattr(assembly, "Conversions", partial(conversions.Conversions, quick_max=0))
    outcome = converted_topics(seed)
    assert outcome.failure is None, outcome.scenario()
    assert len(converted) > 20, "hardly anything was converted"
