"""`odradek status` names the disk for which a silent node on this machine is waiting."""

import socket
from functools import partial

import pytest

from odradek.cli.status import run
from odradek.cli.status.local_disks import stalled_disks
from odradek.client.connection.core.address import Address
from tests.support.shell_line import run_line


def proc_with_node(folder, port, state):
    """A /proc in which process 7 listens on `port`, and has locked the log directory `data`."""
    proc, data = folder / "proc", folder / "data"
    for directory in (proc / "net", proc / "7" / "fd", data):
        directory.mkdir(parents=True)
    (data / "meta.properties").touch()
    (proc / "net" / "tcp").write_text(f"heading\n0: 0100007F:{port:04X} 00000000:0000 0A 0:0 0:0 0 0 0 4711\n")
    (proc / "7" / "fd" / "3").symlink_to("socket:[4711]")
    (proc / "7" / "fd" / "4").symlink_to(data / ".lock")
    (proc / "7" / "stat").write_text(f"7 (odradek) {state} 1 7")
    return proc


def test_status_names_the_log_directory_of_a_silent_node_that_waits_for_its_disk(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        monkeypatch.setattr(run, "stalled_disks", partial(stalled_disks, proc=proc_with_node(tmp_path, port, "D"), sleep=lambda _: None))

        result = run_line(f"odradek status -b 127.0.0.1:{port} --timeout 200ms -o json")

    assert result.code == 1
    assert f"The disk of {tmp_path / 'data'} has stalled" in result.out


@pytest.mark.parametrize(("host", "state"), [("127.0.0.1", "S"), ("127.0.0.1", "T"), ("another.invalid", "D")])
def test_disk_is_not_blamed_for_a_process_in_another_state_or_for_another_machine(tmp_path, host, state):
    assert stalled_disks([Address(host, 9092)], proc=proc_with_node(tmp_path, 9092, state)) == []


def test_disk_is_not_blamed_for_a_brief_wait(tmp_path):
    proc = proc_with_node(tmp_path, 9092, "D")

    def wake(_):
        (proc / "7" / "stat").write_text("7 (odradek) R 1 7")

    assert stalled_disks([Address("127.0.0.1", 9092)], proc=proc, sleep=wake) == []
