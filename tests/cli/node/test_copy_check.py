"""What `odradek up` decides about a directory that starts at another address, given the view of its cluster's leader."""

import shutil
from dataclasses import replace

import pytest

from odradek.base.identifiers import ZERO_UUID
from odradek.cli.main import main
from odradek.cli.node import copy_check
from odradek.cli.node.copy_check import LeaderView, has_fetched_between, is_running
from odradek.cli.node.location import recording_location
from odradek.cli.problems import ExitCode
from odradek.client.admin.core.cluster_calls import QuorumDescription, QuorumReplica
from tests.support.odradek_node import free_port
from tests.system.integration.cluster.test_up_cluster import running_up


def quorum(*, now_ms=10_000, last_fetch_ms=1_000, log_end_offset=0):
    """Node 2 leads, and the other arguments describe node 1."""
    voters = {1: QuorumReplica(1, ZERO_UUID, log_end_offset, last_fetch_ms, None), 2: QuorumReplica(2, ZERO_UUID, 0, now_ms, now_ms)}
    return QuorumDescription(leader_id=2, leader_epoch=1, high_watermark=0, voters=voters, observers={}, endpoints={})


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    data = tmp_path_factory.mktemp("node") / "data"
    with running_up("--data", str(data), "--port", str(free_port())):
        pass
    return data


@pytest.fixture
def start_copy(original, tmp_path, monkeypatch):
    """Returns the exit code of `up`. Each query of the leader takes the next view, and any further one fails the test."""
    data = shutil.copytree(original, tmp_path / "copy")
    port = free_port()

    def start(*words, views=(), has_peer=True, serves=False):
        def run_node(settings, *_, **__):
            if serves:
                recording_location(settings, lambda report: None)(None)
            return ExitCode.DONE

        monkeypatch.setattr("odradek.cli.node.up.run_node", run_node)
        remaining = list(views)
        monkeypatch.setattr(copy_check, "_leader_view", lambda *_: remaining.pop(0))
        if has_peer:
            monkeypatch.setattr(copy_check, "_node_ids", lambda *_: {1, 2})
        code = main(["up", "--data", str(data), "--port", str(port), *words])
        assert remaining == []
        return code

    return start


def test_copy_of_a_lone_node_starts_without_a_query(start_copy):
    assert start_copy(has_peer=False) == ExitCode.DONE


def test_move_is_checked_until_the_node_has_served(start_copy, capsys):
    assert start_copy(views=[None]) == ExitCode.DONE
    assert "list its new addresses with --join" in capsys.readouterr().err
    assert start_copy(views=[LeaderView(quorum(), running_ids=[1])]) == ExitCode.REFUSED
    assert start_copy(views=[LeaderView(quorum(), running_ids=[])], serves=True) == ExitCode.DONE
    assert start_copy() == ExitCode.DONE


def test_outdated_copy_takes_the_place_of_a_stopped_node_only_if_the_user_names_the_cluster(start_copy, capsys):
    view = LeaderView(quorum(log_end_offset=10_000), running_ids=[])

    assert start_copy(views=[view]) == ExitCode.REFUSED
    assert "is an outdated copy of node 1" in capsys.readouterr().err
    assert start_copy("--set", "controller.quorum.bootstrap.servers=127.0.0.1:1", views=[view]) == ExitCode.DONE


def test_node_runs_if_it_leads_or_has_fetched_after_the_first_description():
    first = quorum(now_ms=10_000, last_fetch_ms=9_900)

    assert not has_fetched_between(first, quorum(now_ms=10_400, last_fetch_ms=9_901), 1)
    assert not has_fetched_between(first, quorum(now_ms=10_400, last_fetch_ms=None), 1)
    assert has_fetched_between(first, quorum(now_ms=10_400, last_fetch_ms=10_300), 1)
    assert has_fetched_between(first, replace(first, leader_id=1), 1)


def test_node_is_not_running_when_the_leader_only_completes_its_last_waiting_fetch():
    stopped = [quorum(now_ms=10_000, last_fetch_ms=9_900), quorum(now_ms=10_500, last_fetch_ms=10_400)]
    stopped.append(quorum(now_ms=11_000, last_fetch_ms=10_400))
    running = [*stopped, quorum(now_ms=11_200, last_fetch_ms=11_100)]

    assert (is_running(stopped, 1), is_running(running, 1)) == (False, True)
