"""Which of the long tests a whole run leaves out."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from hypothesis import given, strategies

from tests.sampling import QUICK_SELECTION, Selection, left_out, selected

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


def test_every_sample_includes_the_quick_selection_and_the_kill_tests():
    quick = [item(f"{QUICK_SELECTION.included[0]}{number}", pytest.mark.sampled(one_in=5)) for number in range(5)]
    kills = [item(name, pytest.mark.always, pytest.mark.sampled(one_in=5)) for name in NAMES]
    files = [item(f"tests/test_{number}.py::test", pytest.mark.sampled_files(one_in=4)) for number in range(8)]
    items = [*quick, *kills, *files, item("tests/test_slow.py::test")]

    assert selected(items, None) == {one.nodeid for one in quick}
    for seed in range(20):
        omitted = {one.nodeid for one in items} - selected(items, str(seed))
        assert len(omitted) == 6
        assert omitted < {one.nodeid for one in files}


def test_selection_reaches_only_the_paths_that_hold_its_tests():
    selection = Selection(["a/", "!a/slow.py", "!a/mixed.py::slow", "b/c/one.py::fast"])
    reached = ["a/", "a/new.py", "a/mixed.py", "b/", "b/c/", "b/c/one.py"]
    tests = ["a/mixed.py::fast", "b/c/one.py::fast[1]"]

    assert list(filter(selection.reaches, [*reached, "a/slow.py", "ab/", "b/two.py"])) == reached
    assert list(filter(selection.has, [*tests, "a/mixed.py::slow", "b/c/one.py::slow"])) == tests


def test_quick_selection_has_no_stale_entry(pytestconfig):
    for path, _, name in (entry.partition("::") for entry in QUICK_SELECTION.included + QUICK_SELECTION.excluded):
        assert (pytestconfig.rootpath / path).exists()
        assert not name or f"def {name.partition('[')[0]}" in (pytestconfig.rootpath / path).read_text(), name
    assert [entry for entry in QUICK_SELECTION.excluded if not entry.startswith(QUICK_SELECTION.included)] == []


def test_quick_selection_covers_every_package(pytestconfig):
    paths = {file.parent.name: f"tests/{file.parent.name}/" for file in pytestconfig.rootpath.glob("src/odradek/*/__init__.py")}
    # These two are tested through their commands.
    paths |= {"log_dump": "tests/cli/admin/test_log_dump.py", "reassignment": "tests/cli/admin/test_drain.py"}

    assert [path for path in [*paths.values(), "tests/sql/views/", "tests/system/simulation/"] if not QUICK_SELECTION.reaches(path)] == []


def test_hypothesis_repeats_its_examples():
    @given(number=strategies.integers())
    def draw(drawn, number):
        drawn.append(number)

    draw(first := [])
    draw(second := [])

    assert first == second
