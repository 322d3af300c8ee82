"""Which of the long tests a whole run leaves out."""

from __future__ import annotations

import subprocess
from collections import Counter
from types import SimpleNamespace

import pytest
from hypothesis import given, strategies

from tests.sampling import FIXED, QUICK_SELECTION, SLOW_FILES, Selection, left_out, rotation_of, selected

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


def test_every_slow_test_is_in_one_sample_in_five_even_with_both_marks():
    marks = pytest.mark.sampled_files(one_in=4), pytest.mark.sampled(one_in=3)
    items = [item(f"tests/test_{file}.py::test_{number}", *marks) for file in range(4) for number in range(3)]
    items += [item(f"{path}::test") for path in sorted(SLOW_FILES)[:4]]

    counts = Counter(name for rotation in range(1_000) for name in selected(items, str(rotation)))

    assert [test.nodeid for test in items if not 200 <= counts[test.nodeid] <= 300] == []
    with pytest.raises(pytest.UsageError, match="at least once in 5"):
        selected([item(NAMES[0], pytest.mark.sampled(one_in=6))], "any")


def test_fixed_sample_rotates_with_the_commit(tmp_path):
    git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    rotations = []
    for subject in ("first", "second"):
        subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message", subject], check=True)
        rotations.append(rotation_of(FIXED, tmp_path))

    assert rotations[0] != rotations[1] == rotation_of(FIXED, tmp_path)
    assert rotation_of("4a5cea7a", tmp_path) == "4a5cea7a"


def test_slow_files_exist(pytestconfig):
    assert [path for path in SLOW_FILES if not (pytestconfig.rootpath / path).is_file()] == []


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
    # Its decisions are tested with the broker that drives them.
    paths["standby"] = "tests/broker/standby/"

    assert [
        path for path in [*paths.values(), "tests/sql/engines/views/", "tests/system/simulation/"] if not QUICK_SELECTION.reaches(path)
    ] == []


def test_hypothesis_repeats_its_examples():
    @given(number=strategies.integers())
    def draw(drawn, number):
        drawn.append(number)

    draw(first := [])
    draw(second := [])

    assert first == second
