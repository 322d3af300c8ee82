"""Runs the commands of docs/backup.md: a topic is deleted and restored, and then the whole data directory."""

import re
import shutil
from pathlib import Path

import pytest

from tests.docs.guide_text import guide
from tests.docs.test_operator_guides import running, succeed
from tests.support.polling import wait_until
from tests.support.shell_line import run_line


@pytest.mark.timeout(300)
def test_guide_restores_a_deleted_topic_and_a_lost_machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    page = guide("backup.md").replace("/mnt/backups", str(tmp_path / "backups")).partition("## Copy a stopped node")[0]
    up, restore, up_again, restore_topic, list_points, verify = re.findall(r"^    (\S.*)", page, re.MULTILINE)

    def produce(value, address):
        assert run_line(f"odradek produce orders -b {address}", f"{value}\n".encode()).code == 0

    with running(up) as address:
        produce("first", address)
        wait_until(lambda: any(b"first" in path.read_bytes() for path in Path("backups").rglob("*.point")), "a point with the record")
        succeed(f"odradek topic delete orders --yes -b {address}")
        succeed(f"{restore_topic} -b {address}")
        compared = re.compile(r"compared [1-9]\d* records? with the cluster")
        wait_until(lambda: succeed(f"{verify} -b {address}"), "a point with the restored topic", accept=compared.search)
        produce("last", address)
    shutil.rmtree("shop")

    succeed(restore)

    with running(up_again) as address:
        assert succeed(f"odradek consume orders -e -b {address}").split() == ["first", "last"]
        wait_until(lambda: succeed(f"odradek status --timeout 30s -b {address}"), "the note", accept=lambda text: "1 other history" in text)
    assert len(succeed(f"{list_points} -o json").splitlines()) == 2
