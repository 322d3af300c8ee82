"""What differs on macOS and Windows. tests/docs/test_first_run.py runs the README's steps in the same imitation."""

import errno
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.cli.node.port_owner import owner_of
from odradek.client.blocking import Producer
from odradek.net import port_overlap
from tests.support.odradek_node import free_port
from tests.support.other_systems import imitating


def python(system, *arguments, **options):
    return subprocess.run([sys.executable, *arguments], env=imitating(system), capture_output=True, text=True, timeout=100, **options)


def test_unrelated_pytest_run_on_windows_loads_no_broker(tmp_path):
    test = "import sys\ndef test_it():\n    assert 'odradek.testing.plugin' in sys.modules and 'odradek.broker' not in sys.modules\n"
    (tmp_path / "test_unrelated.py").write_text(test)

    done = python("windows", "-m", "pytest", "--disable-plugin-autoload", "-p", "odradek.testing.plugin", cwd=tmp_path)

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    "program",
    [
        "from odradek.cli.main import main; exit(main(['up', '--data', 'data', '--port', '0']))",
        "from odradek.streams import Streams; Streams('app').run()",
        "from odradek.testing import Kafka",
    ],
)
def test_features_that_need_posix_recommend_wsl_on_windows(program, tmp_path):
    done = python("windows", "-c", program, cwd=tmp_path)

    assert done.returncode == 1
    assert "use WSL" in done.stderr.splitlines()[-1]


def test_connector_process_sets_no_memory_limit_on_macos():
    program = """
import asyncio, sys
from unittest.mock import AsyncMock, Mock
from odradek.connect.launching import process_task
process_task.run_task, plan, host = AsyncMock(), Mock(), Mock()
plan.resolved().config = {"name": "n", "connector.class": "C", **dict.fromkeys(sys.argv[1:], "100000000")}
asyncio.run(process_task._run(plan, host))
host.send.assert_not_called()
process_task.run_task.assert_awaited_once()
"""
    done = python("macos", "-c", program)

    assert (done.returncode, done.stderr) == (0, "")
    assert "can be enforced only on Linux" in python("macos", "-c", program, "tasks.memory.max.bytes").stderr


def test_fixture_raises_the_open_file_limit_on_macos():
    program = "import resource, odradek.testing\nwith odradek.testing.Kafka(): print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"

    assert int(python("macos", "-c", program).stdout) > 256


def test_cluster_nodes_are_executed_and_not_only_forked_on_macos(tmp_path):
    port = free_port()
    command = [sys.executable, "-m", "odradek", "up", "--nodes", "3", "--data", tmp_path / "data", "--port", str(port)]
    with subprocess.Popen(command, env=imitating("macos"), stdout=subprocess.PIPE, text=True) as up:
        try:
            assert "nodes: 3" in up.stdout.readline()
            assert "node_process" in Path(f"/proc/{owner_of(port).process_id}/cmdline").read_text()
            with Producer(f"127.0.0.1:{port}") as producer:
                assert producer.send("greetings", "hello").result().offset == 0
        finally:
            up.terminate()
    assert up.returncode == 0


@pytest.mark.parametrize(("taken", "wanted"), [("0.0.0.0", "127.0.0.1"), ("::", "127.0.0.1"), ("::", "::1"), ("127.0.0.1", "0.0.0.0")])
def test_listener_on_an_overlapping_address_is_detected_on_macos(taken, wanted, monkeypatch):
    class BsdSocket(socket.socket):
        def bind(self, address):
            """With SO_REUSEADDR, only an identical address conflicts."""
            if address == (taken, 9092):
                raise OSError(errno.EADDRINUSE, "Address already in use")

    monkeypatch.setattr(port_overlap, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(port_overlap, "socket", SimpleNamespace(**vars(socket) | {"socket": BsdSocket}))

    port_overlap.reject_overlap(wanted, 9093)
    with pytest.raises(OSError, match="already in use"):
        port_overlap.reject_overlap(wanted, 9092)
