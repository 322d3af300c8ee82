"""Which failing tests are repeated, and what a run reports of those that passed only then."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
FAILS_ONCE = """
from pathlib import Path

def test_first_try_fails():
    tried = Path(__file__).with_suffix(".tried")
    was_tried = tried.exists()
    tried.touch()
    assert was_tried, "the node was held up"
"""


def run_tests_in(root: Path, folder: str, source: str) -> subprocess.CompletedProcess[str]:
    (root / "tests" / folder).mkdir(parents=True)
    shutil.copy(TESTS / "conftest.py", root / "tests" / "conftest.py")
    (root / "tests" / folder / "test_one.py").write_text(source, encoding="utf-8")
    # A run of its own, which must not take itself for a part of this one.
    mine = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment = {**mine, "PYTHONPATH": os.pathsep.join(sys.path), "ODRADEK_PURE": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "tests"]
    return subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True, check=False)


def test_test_that_waits_for_processes_is_repeated_once_and_reported_with_its_first_failure(tmp_path: Path) -> None:
    done = run_tests_in(tmp_path, "system/integration", FAILS_ONCE)

    assert done.returncode == 0, done.stdout
    assert "1 passed only when repeated" in done.stdout
    assert "the node was held up" in done.stdout


def test_test_that_fails_twice_fails_the_run(tmp_path: Path) -> None:
    done = run_tests_in(tmp_path, "system/integration", "def test_always_fails():\n    assert False, 'it is broken'\n")

    assert done.returncode == 1, done.stdout
    assert "passed only when repeated" not in done.stdout


def test_deterministic_test_is_never_repeated(tmp_path: Path) -> None:
    done = run_tests_in(tmp_path, "storage", FAILS_ONCE)

    assert done.returncode == 1, done.stdout
    assert "1 failed" in done.stdout


def test_mark_has_a_test_of_any_folder_repeated(tmp_path: Path) -> None:
    done = run_tests_in(tmp_path, "cli", f"import pytest\npytestmark = pytest.mark.processes\n{FAILS_ONCE}")

    assert done.returncode == 0, done.stdout
    assert "1 passed only when repeated" in done.stdout


def test_test_whose_file_starts_processes_is_repeated_in_any_folder(tmp_path: Path) -> None:
    done = run_tests_in(tmp_path, "cli", f"import subprocess\n{FAILS_ONCE}")

    assert done.returncode == 0, done.stdout
    assert "1 passed only when repeated" in done.stdout
