"""What `make run` and `make test FOLDER=...` would do. Only the plan that `make -n` prints is read, nothing runs."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
CHECKS = ("ruff format --check", "ruff check", "lint-imports", "mypy")
SETUP = "tests/system/conformance/setup"

pytestmark = pytest.mark.skipif(shutil.which("make") is None, reason="there is no make")


def planned(*arguments: str, goal: str = "test") -> subprocess.CompletedProcess[str]:
    # A make above this one would hand down its own folder, and have folders printed.
    inherited = ("FOLDER", "TIER", "RESUME", "CHANGED", "MAKE", "MFLAGS")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(inherited)}
    command = ["make", "-n", goal, *arguments]
    return subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("folder", ["storage", "coordinator/group", "system/conformance"])
def test_make_test_runs_the_checks_and_one_folder_when_one_is_given(folder: str) -> None:
    plan = planned(f"FOLDER={folder}").stdout

    assert [check for check in CHECKS if check not in plan] == []
    assert plan.splitlines()[-1].endswith(f" tests/{folder}")
    assert (SETUP in plan) == folder.startswith("system")


def test_only_the_wider_selection_compiles_and_installs_everything(tmp_path) -> None:
    quick, wider = planned(f"VENV={tmp_path}").stdout, planned(f"VENV={tmp_path}", "TIER=ci").stdout
    slow = [SETUP, "build_ext", "[dev]", "bin/mypy", "tools.generate_protocol", "tests.repeat kept"]

    assert [step for step in slow if step in quick] == []
    assert [step for step in [*slow, *CHECKS] if step not in wider] == []
    assert [check for check in CHECKS if check not in quick] == ["mypy"]
    assert quick.splitlines()[-1].startswith("ODRADEK_PURE=1 ODRADEK_TIER=quick ")


def test_make_test_runs_the_checks_and_then_the_selection_of_a_change():
    plan = planned("CHANGED=v0.6.0").stdout

    assert [step for step in [*CHECKS, SETUP] if step not in plan] == []
    assert "-m tests.changed 'v0.6.0' --durations" in plan.splitlines()[-1]
    assert "omit FOLDER= and TIER=" in planned("CHANGED=main", "FOLDER=raft").stderr


def test_make_test_rejects_an_unknown_folder_with_the_list() -> None:
    # What is planned is the refusal itself: `make -n` prints the lines that would say it.
    plan = planned("FOLDER=storage/../..").stdout

    assert "there is no test folder 'storage/../..'" in plan
    assert "coordinator/group" in plan.split("exit 1")[0]


def test_make_run_does_not_wait_for_the_compiler_when_the_build_is_outdated(tmp_path: Path) -> None:
    compiled = tmp_path / ".compiled"
    compiled.touch()
    os.utime(compiled, (0, 0))

    plan = planned(f"VENV={tmp_path}", goal="run").stdout

    assert "build_ext" not in plan
    assert plan.index("tools/install.py") < plan.index("background_build.py") < plan.index("odradek up --all")


def test_slow_tier_resumes_and_can_be_limited():
    plan = planned("MINUTES=20", goal="test-slow").stdout

    assert "TIER=slow" in plan
    assert "--resume=build/passed --session-timeout=1200 " in plan.splitlines()[-1]
