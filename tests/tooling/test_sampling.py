"""Which of the long tests a whole run leaves out."""

from __future__ import annotations

import pytest

from tests.sampling import left_out

NAMES = [f"tests/test_kills.py::test_{number}" for number in range(10)]


@pytest.mark.parametrize(("one_in", "kept_count"), [(1, 10), (2, 5), (3, 4), (10, 1), (100, 1)])
def test_one_in_so_many_stays_and_never_none(one_in: int, kept_count: int) -> None:
    gone = left_out(NAMES, one_in, "4a5cea7a")

    assert len(set(NAMES) - set(gone)) == kept_count


def test_all_workers_of_a_run_leave_out_the_same_whatever_the_order() -> None:
    assert left_out(NAMES, 3, "4a5cea7a") == left_out(NAMES[::-1], 3, "4a5cea7a")


def test_every_test_has_its_turn_when_there_are_enough_runs() -> None:
    kept = {name for run in range(100) for name in set(NAMES) - set(left_out(NAMES, 10, str(run)))}

    assert kept == set(NAMES)
