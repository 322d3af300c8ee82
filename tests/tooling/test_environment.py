"""How the Makefile chooses a Python, and what a failed install leaves. Shell scripts stand in for the interpreters."""

import subprocess
from pathlib import Path

import pytest

from tools.check_python import problem

SCRIPT = Path(__file__).resolve().parents[2] / "tools/environment"
PYTHONS = {
    "supported": 'if [ "$1" = -m ]; then mkdir -p "$3/bin" && cp "$0" "$3/bin/python"; fi',
    "too-new": '[ "$1" = -c ] || { echo "Python 3.99 is not supported" >&2; exit 1; }',
}


@pytest.fixture(autouse=True)
def pythons(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, body in PYTHONS.items():
        Path(name).write_text(f"#!/bin/sh\n{body}\n")
        Path(name).chmod(0o755)


def run(action, *arguments):
    return subprocess.run(["bash", SCRIPT, action, "venv", *arguments], capture_output=True, text=True)


def test_supported_pythons():
    def accepted(**features):
        return [minor for minor in range(8, 18) if problem((3, minor), **features) is None]

    assert accepted(is_free_threaded=False, can_compile=True) == [14, 15]
    assert accepted(is_free_threaded=False, can_compile=False) == [14]
    assert accepted(is_free_threaded=True, can_compile=True) == []


def test_unsupported_python_is_skipped_with_the_reason():
    done = run("create", "./missing", "./too-new", "./supported")

    assert (done.returncode, done.stdout) == (0, "./supported -m venv venv\n")
    assert done.stderr == "Skipping ./too-new: Python 3.99 is not supported.\n"


def test_nothing_is_created_without_a_supported_python():
    done = run("create", "./too-new")

    assert (done.returncode, Path("venv").exists()) == (1, False)
    assert "help: install Python 3.14 or 3.15" in done.stderr


def test_failed_install_removes_the_environment_only_if_it_never_worked():
    run("create", "./supported")
    assert (run("install", "false").returncode, Path("venv").exists()) == (1, False)

    run("create", "./supported")
    assert run("install", "true").returncode == 0
    assert (run("install", "false").returncode, Path("venv").exists()) == (1, True)


def test_directory_of_the_user_is_kept_when_its_python_is_unsupported():
    Path("venv").mkdir()
    run("create", "./supported")
    Path("too-new").replace("venv/bin/python")

    done = run("install", "true")

    assert (done.returncode, Path("venv").exists()) == (1, True)
    assert "Python 3.99 is not supported\n  help: delete venv" in done.stderr
