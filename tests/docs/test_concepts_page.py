"""The commands of docs/concepts.md run in order against the cluster that the page starts."""

import re
from pathlib import Path

from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line
from tests.system.integration.cluster.test_up_cluster import cluster

PAGE = Path(__file__).resolve().parents[2] / "docs" / "concepts.md"


def test_commands_of_the_page_run(tmp_path, monkeypatch):
    lines = re.findall(r"^    \$ (.*)$", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    with cluster(tmp_path / "lab", "--port", str(free_port())) as (_, bootstrap):
        assert run_line(f"odradek context add lab -b {bootstrap}").code == 0
        failed = {line: ran.err for line in lines if (ran := run_line(line)).code != 0}

    assert len(lines) > 10
    assert failed == {}
