"""Which of the long tests a whole run leaves out."""

from __future__ import annotations

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
from hypothesis import given, strategies

from tests.sampling import FIXED, QUICK_SELECTION, SEED_VARIABLE, SLOW_FILES, Selection, rotation_of, selected

NAMES = [f"tests/test_kills.py::test_{number}" for number in range(10)]


def item(name, *marks):
    return SimpleNamespace(nodeid=name, get_closest_marker={mark.name: mark for mark in marks}.get)


@pytest.mark.parametrize("mark", [pytest.mark.sampled(one_in=3), pytest.mark.sampled_files(one_in=3)])
def test_new_tests_displace_no_test_of_the_day(mark):
    before = [item(f"tests/test_{file}.py::test_{number}[1]", mark) for file in range(3) for number in range(2)]
    new_cases = [item(test.nodeid.replace("[1]", "[2]"), mark) for test in before]
    new_tests = [item(f"tests/test_{file}.py::test_new", mark) for file in range(5)]

    for day in range(1, 6):
        date = f"2027-01-0{day}"
        assert selected(before, date) <= selected([*new_tests, *before, *new_cases], date)


def test_each_day_has_an_equal_share_of_the_cases_of_a_function():
    cases = [item(f"tests/test_recipes.py::test_engine[{number}]", pytest.mark.sampled(one_in=4)) for number in range(8)]

    assert {len(selected(cases, f"2027-01-0{day}")) for day in range(1, 6)} == {2}


def test_every_sample_includes_the_quick_selection_and_the_kill_tests():
    quick = [item(f"{QUICK_SELECTION.included[0]}{number}", pytest.mark.sampled(one_in=5)) for number in range(5)]
    kills = [item(name, pytest.mark.always, pytest.mark.sampled(one_in=5)) for name in NAMES]
    files = [item(f"tests/test_{number}.py::test", pytest.mark.sampled_files(one_in=4)) for number in range(8)]
    items = [*quick, *kills, *files, item("tests/test_slow.py::test")]

    assert selected(items, None) == {one.nodeid for one in quick}
    for seed in range(20):
        omitted = {one.nodeid for one in items} - selected(items, str(seed))
        assert omitted
        assert omitted <= {one.nodeid for one in files}


@pytest.mark.parametrize(("file_one_in", "test_one_in"), [(4, 3), (2, 2), (1, 5), (5, 1)])
def test_any_five_consecutive_dates_run_every_slow_test(file_one_in, test_one_in):
    marks = pytest.mark.sampled_files(one_in=file_one_in), pytest.mark.sampled(one_in=test_one_in)
    items = [item(f"tests/test_{file}.py::test_{number}", *marks) for file in range(7) for number in range(6)]
    items += [item(f"{path}::test") for path in sorted(SLOW_FILES)[:4]]
    samples = [selected(items, f"2027-01-{day:02}") for day in range(1, 26)]

    assert max(map(len, samples)) < len(items)
    for first in range(20):
        assert set().union(*samples[first : first + 5]) == {test.nodeid for test in items}


def test_rarer_sample_than_one_in_five_is_rejected():
    with pytest.raises(pytest.UsageError, match="at least once in 5"):
        selected([item(NAMES[0], pytest.mark.sampled(one_in=6))], "any")


def test_fixed_sample_rotates_with_the_date_of_the_commit(tmp_path):
    git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    rotations = []
    for committed in ("2027-01-04T08:00:00Z", "2027-01-05T00:30:00+01:00", "2027-01-05T08:00:00Z"):
        environment = os.environ | {"GIT_COMMITTER_DATE": committed}
        subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message", committed], env=environment, check=True)
        rotations.append(rotation_of(FIXED, tmp_path))

    assert rotations == ["2027-01-04", "2027-01-04", "2027-01-05"]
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


DRAWING_TEST = """
import importlib
import os

from hypothesis import given, strategies


@given(number=strategies.integers(), text=strategies.text())
def test_draw(number, text):
    importlib.import_module(os.environ["IMPORTED"])
    print("drawn", number, ascii(text))
"""


def test_fixed_seed_draws_the_same_examples_whatever_source_is_imported(tmp_path, pytestconfig):
    (tmp_path / "test_draw.py").write_text(DRAWING_TEST)
    (tmp_path / "constants.py").write_text(f"CONSTANTS = {[*range(1_000, 1_200), *(f'word {number}' for number in range(200))]}")

    def examples(imported):
        environment = os.environ | {SEED_VARIABLE: FIXED, "IMPORTED": imported, "PYTHONPATH": f"{pytestconfig.rootpath}:{tmp_path}"}
        command = [sys.executable, "-m", "pytest", "-qs", "-p", "tests.hypothesis_settings"]
        output = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
        return [line for line in output.splitlines() if "drawn" in line]

    assert examples("constants") == examples("os") != []
