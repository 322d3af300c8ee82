from types import SimpleNamespace

import pytest

from odradek.supervisor import servers
from odradek.supervisor.server_kinds import REGISTRY
from tests.support.polling import wait_until


def started(monkeypatch, *scripts):
    commands = (["sh", "-c", script] for script in scripts)
    monkeypatch.setattr(servers, "own_program", lambda *_: next(commands))
    server = servers.ServerBeside(SimpleNamespace(kind=REGISTRY, words=[], client_settings={}))
    server.start("")
    return server


def test_killed_server_restarts_with_backoff_even_if_a_restart_fails(monkeypatch):
    server, times_ms = started(monkeypatch, "kill -9 $$", "exit 1", "kill -9 $$"), [0]
    for _ in range(3):
        times_ms.append(wait_until(lambda: server.look_after(times_ms[-1]) or server.restart_at_ms))
    assert times_ms == [0, 500, 1_500, 3_500]


@pytest.mark.parametrize("script", ["exit 1", "exit 0"])
def test_server_whose_first_start_fails_is_retried_and_the_nodes_keep_running(monkeypatch, script):
    companions = servers.Companions([started(monkeypatch, script)])

    assert wait_until(lambda: companions.look_after(0) and companions.deadline_ms) == 500


def test_server_that_cannot_be_spawned_is_retried(monkeypatch, tmp_path):
    monkeypatch.setattr(servers, "own_program", lambda *_: [str(tmp_path / "missing")])
    server = servers.ServerBeside(servers.ServerPlan(REGISTRY, [], {}, ""))

    server.start_or_retry("", 0)
    server.look_after(500)

    assert (server.restart_at_ms, server.report_pipe) == (1_500, None)
