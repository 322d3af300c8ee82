"""The commands of docs/command-line.md run as they stand, one after the other, with a node."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from odradek.testing import Kafka
from tests.support.shell_line import run_line

PROJECT = Path(__file__).resolve().parents[2]


def test_commands_of_the_page_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (PROJECT / "docs" / "command-line.md").read_text(encoding="utf-8")
    lines = re.findall(r"^    \$ (.*)$", page, re.MULTILINE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    with Kafka() as kafka:
        (tmp_path / "client.properties").write_text(f"bootstrap.servers={kafka.bootstrap}\n")
        failed = {line: ran.err for line in lines if (ran := run_line(line.replace("127.0.0.1:9092", kafka.bootstrap))).code != 0}

    assert lines
    assert failed == {}
