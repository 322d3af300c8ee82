"""What `odradek up` prints as its servers become ready. Shell scripts stand in for the servers."""

import json
import os
import sys
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from odradek.supervisor import servers
from odradek.supervisor.announcement import Announcement, ServerReport
from odradek.supervisor.server_kinds import CONNECT, KINDS, REGISTRY, SQL
from tests.support.polling import wait_until

NODE_LINE = ("Odradek serves Kafka clients at localhost:9092", "   stop: Ctrl-C")
REPORTS = {kind: ServerReport(f"http://localhost:{kind.port_default}") for kind in KINDS}
REPORTS[SQL] = ServerReport("http://localhost:8088", "postgresql://localhost:5433/standard")
READY_LINES = [
    "Odradek serves Kafka clients at localhost:9092   schemas: http://localhost:8081   stop: Ctrl-C\n",
    "Odradek moves data at http://localhost:8083\n",
    "Odradek serves SQL at http://localhost:8088   PostgreSQL port: 5433 (psql postgresql://localhost:5433/standard)\n",
    "Odradek console is ready at http://localhost:8080\n",
    "Odradek REST proxy is ready at http://localhost:8082\n",
]
TABLE = """
  Console           http://localhost:8080
  Kafka             localhost:9092
  SQL for psql      postgresql://localhost:5433/standard
  SQL over HTTP     http://localhost:8088
  Schema registry   http://localhost:8081
  Kafka Connect     http://localhost:8083
  REST proxy        http://localhost:8082

"""


@contextmanager
def running(monkeypatch, first_steps, folder=None):
    """Run a registry and a Connect worker. Each process runs the next of `first_steps` before it reports."""
    steps = iter(first_steps)

    def program(_, name, descriptor, *words):
        (url,) = (report.url for kind, report in REPORTS.items() if kind.name == name)
        return ["bash", "-c", f"{next(steps)}; echo '{json.dumps([url])}' >&{descriptor}; exec cat >/dev/null"]

    monkeypatch.setattr(servers, "own_program", program)
    registry, connect = (servers.ServerBeside(servers.ServerPlan(kind, [], {}, "")) for kind in (REGISTRY, CONNECT))
    companions = servers.Companions([registry, connect], folder)
    companions.start("", Announcement(NODE_LINE, "localhost:9092", has_table=False))
    try:
        yield companions, registry, connect
    finally:
        companions.stop()


def test_kafka_address_comes_first_when_the_registry_is_ready_last(monkeypatch, capsys, tmp_path):
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    folder = SimpleNamespace(start=lambda _: print("applied"), has_failed=False, stop=lambda: None)

    with running(monkeypatch, [f"read <'{gate}'", "true"], folder) as (companions, registry, connect):
        wait_until(lambda: companions.look_after(0) and connect.report)
        assert capsys.readouterr().out == ""
        gate.write_text("\n")
        wait_until(lambda: companions.look_after(0) and registry.report)
        companions.look_after(0)

        assert capsys.readouterr().out == "".join(READY_LINES[:2]) + "applied\n"
        assert companions.descriptors == []


def test_server_is_announced_when_it_was_killed_before_it_was_ready(monkeypatch, capsys):
    with running(monkeypatch, ["kill -9 $$", "true", "true"]) as (companions, registry, connect):
        wait_until(lambda: companions.look_after(companions.deadline_ms or 0) and registry.report and connect.report)

    assert capsys.readouterr().out == "".join(READY_LINES[:2])


def test_failed_server_does_not_withhold_the_other_addresses_but_delays_the_folder(monkeypatch, capsys):
    folder = SimpleNamespace(start=lambda _: print("applied"), has_failed=False, stop=lambda: None)

    with running(monkeypatch, ["exit 1", "true", "true"], folder) as (companions, registry, connect):
        wait_until(lambda: companions.look_after(0) and connect.report and companions.deadline_ms)
        assert capsys.readouterr().out == "".join([*NODE_LINE, "\n", READY_LINES[1]])

        wait_until(lambda: companions.look_after(500) and registry.report)
        assert capsys.readouterr().out == "schemas: http://localhost:8081\napplied\n"


@pytest.mark.parametrize(
    ("is_terminal", "has_table", "expected"),
    [(True, True, [*NODE_LINE, "\n", TABLE]), (False, True, [*READY_LINES, TABLE]), (True, False, READY_LINES)],
)
def test_table_replaces_the_ready_lines_of_the_servers_only_on_a_terminal(is_terminal, has_table, expected, monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    announcement = Announcement(NODE_LINE, "localhost:9092", has_table=has_table)

    announcement.update({**REPORTS, SQL: None})
    announcement.update(REPORTS)

    assert capsys.readouterr().out == "".join(expected)
