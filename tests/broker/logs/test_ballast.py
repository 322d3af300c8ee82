"""The ballast file is not data."""

from pathlib import Path

from odradek.cli.storage.restore_plan import DirectoryRestore
from odradek.storage.files.disk_space import BALLAST_NAME
from tests.support.shell_line import run_line


def test_restore_does_not_copy_the_ballast(tmp_path):
    (tmp_path / BALLAST_NAME).touch()

    assert list(DirectoryRestore(tmp_path, tmp_path / "target", [Path()]).entries(tmp_path)) == []


def test_directory_with_only_the_ballast_is_empty(tmp_path, monkeypatch):
    monkeypatch.setattr("odradek.cli.node.up.run_node", lambda *_, **__: 0)
    (tmp_path / BALLAST_NAME).touch()

    assert run_line(f"odradek up --data {tmp_path} --port 0").code == 0
