"""`odradek up --join`: what a new member is told by its cluster, what it keeps of that, and who gets a vote."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.cli.main import main
from odradek.cli.node.joining import Invitation, invitation, join, member_properties
from odradek.cli.node.membership import Membership
from odradek.cli.node.quorum_growth import VOTERS_MAX, new_machine_voters, new_voters
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.cluster_calls import BrokerListing, ClusterListing, QuorumDescription, QuorumReplica
from odradek.client.connection.core.address import Address
from odradek.client.errors import BrokerError
from odradek.config.broker.table import DEFAULT_REPLICATION_FACTOR, NODE_ID
from tests.support.node_in_process import NodeInProcess

DIRECTORY = Uuid(bytes([7] * 16))


def replica(node_id: int) -> QuorumReplica:
    return QuorumReplica(node_id, DIRECTORY, 0, None, None)


LISTING = ClusterListing(
    "some-cluster", {node_id: BrokerListing(node_id, Address("host", 9092), None, is_fenced=False) for node_id in (1, 2)}
)
QUORUM = QuorumDescription(1, 1, 0, {1: replica(1)}, {5: replica(5)}, {1: Address("kafka-1", 10092)})


def test_new_member_gets_an_id_that_nobody_has_and_the_way_to_the_controllers() -> None:
    found = invitation(LISTING, QUORUM)

    assert found == Invitation("some-cluster", node_id=6, brokers_count=3, controllers=(Address("kafka-1", 10092),))
    properties = member_properties(found)
    assert (properties["node.id"], properties["controller.quorum.bootstrap.servers"]) == ("6", "kafka-1:10092")
    assert (properties["default.replication.factor"], properties["min.insync.replicas"]) == ("3", "2")


def test_cluster_with_fixed_voters_cannot_be_joined() -> None:
    fixed = replace(QUORUM, voters={1: replace(replica(1), directory_id=ZERO_UUID)})

    with pytest.raises(CommandFailed, match=r"fixed by controller\.quorum\.voters"):
        invitation(LISTING, fixed)


@pytest.mark.parametrize(
    ("voters_count", "candidates", "added"),
    [(1, [2], []), (1, [2, 3], [2, 3]), (3, [4], []), (3, [5, 4], [4, 5]), (2, [3], [3]), (1, [2, 3, 4], [2, 3]), (VOTERS_MAX, [6, 7], [])],
)
def test_quorum_grows_to_an_odd_number_of_voters(voters_count: int, candidates: list[int], added: list[int]) -> None:
    assert new_voters(voters_count, candidates) == added


@pytest.mark.parametrize(
    ("voters", "candidates", "added"),
    [([2], [1, 3, 4], []), ([2], [1, 3, 4, 5, 6], [4, 6]), ([2, 4], [1, 3, 5, 6], [6]), ([2, 4, 6], [1, 3, 5], []), ([1, 2], [4], [])],
)
def test_each_machine_gets_one_vote(voters, candidates, added):
    assert new_machine_voters(voters, candidates, dict(enumerate("aabbcc", start=1))) == added


def test_member_that_starts_again_has_the_settings_of_its_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Membership(tmp_path, {"node.id": "6", "default.replication.factor": "3"}, "some-cluster").remember()
    started = []
    monkeypatch.setattr("odradek.cli.node.up.format_if_empty", lambda settings, *, joined: started.append((settings, joined)))
    monkeypatch.setattr("odradek.cli.node.up.run_node", lambda *arguments, **options: 0)

    assert main(["up", "--data", str(tmp_path), "--port", "0"]) == ExitCode.DONE

    ((settings, joined),) = started
    assert joined is None
    assert (settings[NODE_ID], settings[DEFAULT_REPLICATION_FACTOR]) == (6, 3)


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["--join", "kafka-1:9092"], "the other nodes must be able to reach this one"),
        (["--join", "127.0.0.1:1"], "the cluster at 127.0.0.1:1 cannot be joined: "),
        (["--join", "127.0.0.1:1", "--nodes", "3"], "the cluster at 127.0.0.1:1 cannot be joined: "),
        (["--join", "somewhere:port"], "'port' is not a port"),
    ],
)
def test_cluster_that_cannot_be_joined_is_named(
    words: list[str], complaint: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["up", "--data", str(tmp_path / "data"), *words]) in (ExitCode.REFUSED, ExitCode.WRONG_USAGE)
    assert complaint in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


def test_reachable_machine_reports_once_that_it_has_created_a_cluster(tmp_path, monkeypatch):
    notices = []
    monkeypatch.setattr("odradek.cli.node.up._warn", notices.append)
    monkeypatch.setattr("odradek.cli.node.exposure.is_loopback", lambda host: False)
    monkeypatch.setattr("odradek.cli.node.up.run_node", lambda *arguments, **options: 0)

    for _ in range(2):
        assert main(["up", "--data", str(tmp_path / "data"), "--host", "127.0.0.1", "--port", "0"]) == ExitCode.DONE

    assert sum("has created a new cluster" in notice for notice in notices if notice) == 1


def test_directory_of_another_cluster_is_left_alone(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "meta.properties").write_text("version=1\ncluster.id=5L6g3nShT-eMCtK--X86sw\nnode.id=4\n")

    with NodeInProcess() as node:
        assert main(["up", "--data", str(tmp_path), "--join", f"127.0.0.1:{node.port}"]) == ExitCode.REFUSED

    assert f"{tmp_path} has the data of node 4 of another cluster, 5L6g3nShT-eMCtK--X86sw" in capsys.readouterr().err


def test_nodes_that_join_before_either_has_started_get_different_ids(tmp_path):
    with NodeInProcess() as node:
        addresses = [Address("127.0.0.1", node.port)]

        assert [join(addresses, tmp_path / name, {}).node_id for name in "ab"] == [2, 3]


def test_node_that_cannot_start_releases_its_id(tmp_path):
    (tmp_path / "unrelated").touch()

    with NodeInProcess() as node:
        assert main(["up", "--data", str(tmp_path), "--port", "0", "--join", f"127.0.0.1:{node.port}"]) == ExitCode.REFUSED

        assert join([Address("127.0.0.1", node.port)], tmp_path / "empty", {}).node_id == 2


def test_node_joins_a_cluster_that_denies_creating_topics(tmp_path, monkeypatch):
    async def deny(admin, topics):
        raise BrokerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "Authorization failed.")

    monkeypatch.setattr(AdminClient, "create_topics", deny)

    with NodeInProcess() as node:
        assert join([Address("127.0.0.1", node.port)], tmp_path, {}).node_id == 2
