"""`odradek up --registry`: one command for a node and a registry, and one signal that stops both."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from odradek.base.install_hint import install_command
from odradek.cli.main import main
from odradek.cli.node.run import is_port_in_use
from odradek.supervisor.orphans import _has_orphan
from tests.support.node_log import without_interpreted_warning
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

READY = re.compile(r"Odradek serves Kafka clients at 127\.0\.0\.1:\d+   schemas: (http://localhost:\d+)   data: (.+)   stop: Ctrl-C\n")


def test_schemas_are_served_at_the_printed_address_until_one_signal_stops_both(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "odradek", "up", "--registry-port", "0", "--port", "0", "--data", str(tmp_path / "data")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment) as process:
        try:
            assert process.stdout is not None
            ready = READY.fullmatch(process.stdout.readline())
            assert ready is not None
            assert ready[2] == str(tmp_path / "data")
            registered = httpx.post(f"{ready[1]}/subjects/orders-value/versions", json={"schema": '"string"'}, timeout=60)
            assert (registered.status_code, registered.json()["id"]) == (200, 1)
            process.send_signal(signal.SIGINT)
            # Its end closes stdout for good, which the registry has too.
            out, err = process.communicate(timeout=60)
            assert (out, without_interpreted_warning(err)) == ("", "")
            assert process.returncode == 0
        finally:
            process.kill()
    assert (tmp_path / "data" / ".kafka_cleanshutdown").exists()


def test_up_waits_for_the_servers_of_a_killed_predecessor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    registry_port = free_port()
    words = ["up", "--registry-port", str(registry_port), "--port", str(free_port()), "--data", str(tmp_path / "data")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    # The successor runs in this process, so that it reaches its checks of the ports without delay.
    monkeypatch.setattr("odradek.cli.node.up_companions.run_with_companions", lambda *_: 0)
    with subprocess.Popen([sys.executable, "-m", "odradek", *words], stdout=subprocess.PIPE, text=True, env=environment) as process:
        try:
            assert process.stdout is not None
            assert READY.fullmatch(process.stdout.readline())
            with socket.create_connection(("localhost", registry_port)) as request:
                # An unfinished request delays the registry's graceful shutdown.
                request.sendall(b"POST /subjects/a/versions HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n")
                request.sendall(b"Content-Length: 9\r\n\r\n")
                process.kill()
                process.wait()
                # A real successor is still starting its interpreter when the orphans notice.
                wait_until(lambda: _has_orphan(tmp_path / "data") or not is_port_in_use("localhost", registry_port), "the orphans stop")

                assert main(words) == 0

                assert (tmp_path / "data" / ".kafka_cleanshutdown").exists()
        finally:
            process.kill()


def test_nothing_is_written_when_a_library_of_the_registry_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("odradek.supervisor.server_kinds.find_spec", lambda name: None)

    assert main(["up", "--registry", "--data", str(tmp_path / "data")]) == 1
    assert capsys.readouterr().err == (
        f"error: --registry needs starlette and uvicorn, which are not installed\n  help: {install_command('registry')}\n"
    )
    assert not (tmp_path / "data").exists()


def test_nothing_is_written_when_the_port_of_the_registry_is_taken(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert main(["up", "--registry-port", str(port), "--port", "0", "--data", str(tmp_path / "data")]) == 1

    error = capsys.readouterr().err
    assert f"cannot listen on port {port} of localhost for listener schemas" in error
    assert "--registry-port" in error
    assert not (tmp_path / "data").exists()
