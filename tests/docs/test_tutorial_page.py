"""docs/tutorial.md does what it says, from its first line to its last, and prints what it shows."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.testing import Kafka
from tests.support.shell_line import run_line

PROJECT = Path(__file__).resolve().parents[2]
# A command with what is shown below it, a program, and what it prints.
STEP = re.compile(
    r"^    \$ (?P<command>[^\n]*)\n(?P<shown>(?:    (?!\$)[^\n]*\n)*)"
    r"|^```python\n(?P<program>.*?)^```\n\nIt prints:\n\n(?P<printed>(?:    [^\n]*\n)+)",
    re.MULTILINE | re.DOTALL,
)


def as_shown(text: str) -> list[str]:
    """Lines without their indentation."""
    return [line.removeprefix("    ").rstrip() for line in text.splitlines()]


def test_newcomer_finds_what_the_tutorial_shows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (PROJECT / "docs" / "tutorial.md").read_text(encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("COLUMNS", "200")

    with Kafka() as kafka:
        # Nothing goes to another cluster of this machine.
        assert run_line(f"odradek context add tutorial -b {kafka.bootstrap}").code == 0
        for step in STEP.finditer(page):
            if step["program"]:
                program = step["program"].replace("127.0.0.1:9092", kafka.bootstrap)
                done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)
                assert (done.stdout.splitlines(), done.stderr) == (as_shown(step["printed"]), "")
                continue
            ran = run_line(step["command"])
            assert ran.code == 0, ran.err
            if step["shown"]:
                printed = ran.out.replace(kafka.bootstrap, "127.0.0.1:9092")
                assert _without_chance(as_shown(printed)) == _without_chance(as_shown(step["shown"]))


def _without_chance(lines: list[str]) -> list[str]:
    """Which partition a group reads first is nobody's promise."""
    return [re.sub(r"^(shop +\d) .*", r"\1", line) for line in lines]
