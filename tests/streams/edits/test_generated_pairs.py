"""A sample of the generated edits. More seeds: `python -m tests.streams.edits`."""

import pytest

from tests.streams.edits.runs import run


@pytest.mark.parametrize("seed", range(6))
def test_an_edited_program_is_right_or_does_not_start(seed):
    outcome = run(seed)
    assert outcome.failure is None, outcome.failure
