"""The tier and the seed of each test."""

from __future__ import annotations

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
from hypothesis import given, strategies

from tests import tiers
from tests.sampling import FIXED, SEED_VARIABLE
from tests.tiers import QUICK_SELECTION, SLOW_SELECTION, Selection


def item(name, *marks):
    return SimpleNamespace(nodeid=name, get_closest_marker={mark.name: mark for mark in marks}.get)


def test_every_test_is_in_exactly_one_tier():
    quick = item(f"{QUICK_SELECTION.included[0]}[1]", pytest.mark.slow)
    kill = item("tests/test_kills.py::test_kill", pytest.mark.always, pytest.mark.slow)
    plain = item("tests/test_plain.py::test_plain")
    marked = item("tests/test_plain.py::test_long", pytest.mark.slow)
    listed = item("tests/system/interop/test_new.py::test_beside_kafka")
    earlier_release = item("tests/system/interop/test_releases.py::test_data[da3825c]", pytest.mark.always)
    items = [quick, kill, plain, marked, listed, earlier_release]

    assert tiers.tests_of(tiers.QUICK, items) == {quick.nodeid}
    assert tiers.tests_of(tiers.CI, items) == {quick.nodeid, kill.nodeid, plain.nodeid}
    assert tiers.tests_of(tiers.SLOW, items) == {marked.nodeid, listed.nodeid, earlier_release.nodeid}


def test_unknown_tier_is_rejected(pytestconfig):
    command = [sys.executable, "-m", "pytest", "--collect-only", __file__]
    environment = os.environ | {tiers.TIER_VARIABLE: "fixed"}

    done = subprocess.run(command, cwd=pytestconfig.rootpath, env=environment, capture_output=True, text=True)

    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert "there is no tier 'fixed'" in done.stderr


def test_selection_reaches_only_the_paths_that_hold_its_tests():
    selection = Selection(["a/", "!a/slow.py", "!a/mixed.py::slow", "b/c/one.py::fast"])
    reached = ["a/", "a/new.py", "a/mixed.py", "b/", "b/c/", "b/c/one.py"]
    tests = ["a/mixed.py::fast", "b/c/one.py::fast[1]"]

    assert list(filter(selection.reaches, [*reached, "a/slow.py", "ab/", "b/two.py"])) == reached
    assert list(filter(selection.has, [*tests, "a/mixed.py::slow", "b/c/one.py::slow"])) == tests


@pytest.mark.parametrize("selection", [QUICK_SELECTION, SLOW_SELECTION], ids=["quick", "slow"])
def test_selection_has_no_stale_entry(selection, pytestconfig):
    for path, _, name in (entry.partition("::") for entry in selection.included + selection.excluded):
        assert (pytestconfig.rootpath / path).exists()
        assert not name or f"def {name.partition('[')[0]}" in (pytestconfig.rootpath / path).read_text(), name
    assert [entry for entry in selection.excluded if not entry.startswith(selection.included)] == []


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
