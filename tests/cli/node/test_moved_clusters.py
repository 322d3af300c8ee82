"""A whole cluster that starts elsewhere, and acts on outside systems, needs the operator's choice between a move and a fork."""

import os
import shutil

import pytest

from odradek.cli.main import main
from odradek.cli.node import copy_check, location
from odradek.cli.node.location import recording_location
from odradek.cli.problems import ExitCode
from odradek.storage.files.filesystem import FULL_SYNC
from tests.cli.node.test_copy_check import quorum
from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line
from tests.system.integration.cluster.test_up_cluster import running_up

PORT = free_port()


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    data = tmp_path_factory.mktemp("node") / "data"
    with running_up("--data", str(data), "--port", str(PORT)):
        assert run_line(f"odradek topic create connect-configs -b 127.0.0.1:{PORT}").code == 0
    return data


@pytest.fixture
def copy(original, tmp_path):
    return shutil.copytree(original, tmp_path / "copy")


@pytest.fixture
def start(monkeypatch):
    def run_node(settings, *_, **__):
        recording_location(settings, lambda report: None)(None)
        return ExitCode.DONE

    monkeypatch.setattr("odradek.cli.node.up.run_node", run_node)
    return lambda data, *words: main(["up", "--data", str(data), "--port", str(free_port()), *words])


def test_copy_starts_only_after_the_operator_has_called_it_a_move(original, copy, start, capsys):
    assert start(copy) == ExitCode.REFUSED
    message = " ".join(capsys.readouterr().err.split())
    assert f"was moved or copied from {original}" in message
    assert "targets of the connectors" in message

    assert start(copy, "--moved") == ExitCode.DONE
    assert start(copy) == ExitCode.DONE


@pytest.mark.parametrize("command", ["cluster fork", "storage restore --in-place"])
def test_fork_and_restore_start_without_the_flag(copy, start, command):
    assert run_line(f"odradek {command} --data {copy} --yes").code == 0

    assert start(copy) == ExitCode.DONE


def test_node_of_a_larger_cluster_needs_the_flag_only_if_no_leader_responds(copy, start, monkeypatch):
    views = [None, copy_check.LeaderView(quorum(), running_ids=[])]
    monkeypatch.setattr(copy_check, "_node_ids", lambda *_: {1, 2})
    monkeypatch.setattr(copy_check, "_leader_view", lambda *_: views.pop(0))

    assert [start(copy), start(copy)] == [ExitCode.REFUSED, ExitCode.DONE]


@pytest.mark.parametrize(("has_stable_name", "code"), [(True, ExitCode.REFUSED), (False, ExitCode.DONE)], ids=["machine", "container"])
def test_another_host_name_counts_only_outside_a_container(copy, start, monkeypatch, has_stable_name, code):
    assert start(copy, "--moved") == ExitCode.DONE
    monkeypatch.setattr(location.socket, "gethostname", lambda: "another")
    monkeypatch.setattr(location, "_has_stable_host_name", lambda: has_stable_name)

    assert start(copy) == code


@pytest.mark.parametrize(("file_system", "code"), [("ext4", ExitCode.REFUSED), ("nfs", ExitCode.DONE)])
def test_copy_with_the_same_path_and_host_name_is_found_where_inode_numbers_are_stable(copy, start, monkeypatch, file_system, code):
    monkeypatch.setattr(location, "file_system_type", lambda *_: file_system)
    assert [start(copy, "--moved"), start(copy)] == [ExitCode.DONE, ExitCode.DONE]

    shutil.copytree(copy.rename(copy.with_name("original")), copy)

    assert start(copy) == code


def test_record_of_an_earlier_release_needs_no_flag_and_gains_the_inode(copy, start, monkeypatch):
    monkeypatch.setattr(location, "file_system_type", lambda *_: None)
    assert start(copy, "--moved") == ExitCode.DONE
    monkeypatch.setattr(location, "file_system_type", lambda *_: "xfs")

    assert start(copy) == ExitCode.DONE
    assert "\ninode=" in (copy / location.LOCATION_FILE).read_text()


@pytest.mark.skipif(FULL_SYNC is not None, reason="macOS syncs through fcntl")
def test_copied_files_are_synced_before_the_node_runs_and_its_record_before_it_is_ready(copy, start, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "sync", lambda: synced.append("everything"))
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))

    assert start(copy, "--moved") == ExitCode.DONE

    assert synced[-3:] == ["everything", (copy / location.LOCATION_FILE).stat().st_ino, copy.stat().st_ino]
    synced.clear()
    assert start(copy) == ExitCode.DONE
    assert "everything" not in synced
