"""Processes of ours that a process of ours begins."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from odradek.base.process.own_program import own_program


def test_file_in_the_working_directory_does_not_hide_a_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "argparse.py").write_text("raise SystemExit('these are our own arguments')")
    monkeypatch.chdir(tmp_path)

    done = subprocess.run(own_program("json.tool", "--help"), capture_output=True, text=True, timeout=60)

    assert (done.returncode, done.stderr) == (0, "")
