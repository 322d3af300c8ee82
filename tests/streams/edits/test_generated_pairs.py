"""A sample of the generated edits. More seeds: `python -m tests.streams.edits`."""

import pytest

from odradek.streams.edits import verdicts
from odradek.streams.runtime.state import store_manifests
from tests.streams.edits.runs import run


@pytest.mark.parametrize("seed", [1, 2, 3, 5, 8, 9, 10, 16, 24, 39, 3041, 3338])
def test_an_edited_program_is_right_or_does_not_start(seed):
    outcome = run(seed)
    assert outcome.failure is None, outcome.failure


def test_the_comparison_finds_an_edit_that_the_manifests_miss(monkeypatch):
    for module in (verdicts, store_manifests):
        monkeypatch.setattr(module, "incompatibilities", lambda *arguments: [])
    assert "no silent difference" in run(19).failure
