"""Which of the long tests a whole run leaves out."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from tests.sampling import WIDER, left_out, selected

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


def item(name, *marks):
    return SimpleNamespace(nodeid=name, get_closest_marker={mark.name: mark for mark in marks}.get)


def test_every_seed_includes_the_fixed_selection_and_the_wider_one():
    items = [item(name, pytest.mark.sampled(one_in=5)) for name in NAMES]
    items += [item(f"tests/test_{number}.py::test", pytest.mark.sampled_files(one_in=4)) for number in range(8)]
    slow, kill = item(f"{WIDER[0]}slow"), item(f"{WIDER[0]}kill", pytest.mark.always, pytest.mark.sampled_files(one_in=4))

    fixed = selected([*items, slow, kill], None)

    assert (len(fixed), kill.nodeid in fixed, slow.nodeid in fixed) == (3, True, False)
    assert all(selected([*items, slow, kill], str(seed)) >= {*fixed, slow.nodeid} for seed in range(20))


def test_wider_selection_names_existing_tests(pytestconfig):
    for path, _, name in (line.partition("::") for line in WIDER):
        assert (pytestconfig.rootpath / path).exists()
        assert not name or f"def {name}" in (pytestconfig.rootpath / path).read_text()
