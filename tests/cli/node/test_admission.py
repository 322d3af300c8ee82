"""A machine that belonged to a cluster never creates another one, and new machines with the same `--join` list create exactly one."""

import asyncio

import pytest

from odradek.cli.main import main
from odradek.cli.node import founding, machine_addresses
from odradek.cli.node.cluster_search import find_cluster
from odradek.cli.node.member_file import KnownCluster, write_member_file
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.core.address import Address
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


@pytest.fixture
def started(monkeypatch):
    """The settings of the nodes that `up` would have run."""
    nodes = []
    monkeypatch.setattr("odradek.cli.node.up.run_node", lambda settings, *_, **__: nodes.append(settings) or 0)
    return nodes


def up(data, *words):
    return main(["up", "--data", str(data), "--port", str(free_port()), *words])


def addresses(count):
    return [Address("127.0.0.1", free_port()) for _ in range(count)]


def test_member_with_an_empty_disk_does_not_start_while_its_cluster_is_down(tmp_path, started, capsys):
    write_member_file(tmp_path / "data", KnownCluster(CLUSTER_ID, (f"127.0.0.1:{free_port()}",)))

    assert up(tmp_path / "data") == ExitCode.REFUSED

    assert f"is empty, but this machine belongs to cluster {CLUSTER_ID}" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


def test_member_with_an_empty_disk_does_not_join_another_cluster(tmp_path, started, capsys):
    with NodeInProcess() as other:
        write_member_file(tmp_path / "data", KnownCluster(CLUSTER_ID, (f"127.0.0.1:{other.port}",)))

        assert up(tmp_path / "data", "--join", f"127.0.0.1:{other.port}") == ExitCode.REFUSED

    assert "it is another cluster" in capsys.readouterr().err


def test_damaged_member_file_stops_an_empty_node(tmp_path, started):
    (tmp_path / "data.member").touch()

    assert up(tmp_path / "data") == ExitCode.REFUSED


def test_intact_member_starts_although_another_cluster_responds(tmp_path, started):
    (tmp_path / "meta.properties").write_text(f"version=1\ncluster.id={CLUSTER_ID}\nnode.id=4\n")
    (tmp_path / "joined.properties").write_text("node.id=4\n")

    with NodeInProcess() as other:
        assert up(tmp_path, "--join", f"127.0.0.1:{other.port}") == ExitCode.DONE

    assert [settings.given["node.id"] for settings in started] == ["4"]


def test_intact_member_starts_although_no_controller_responds(tmp_path, started, monkeypatch):
    async def never(admin):
        await asyncio.Event().wait()

    monkeypatch.setattr("odradek.client.admin.admin_client.AdminClient.describe_quorum", never)
    monkeypatch.setattr("odradek.cli.node.cluster_search.MEMBER_TIMEOUT_S", 0.2)
    with NodeInProcess() as peer:
        (tmp_path / "meta.properties").write_text(f"version=1\ncluster.id={peer.report.cluster_id}\nnode.id=4\n")
        (tmp_path / "joined.properties").write_text("node.id=4\n")

        assert up(tmp_path, "--join", f"127.0.0.1:{peer.port}") == ExitCode.DONE


def test_only_a_member_can_choose_between_two_clusters(monkeypatch):
    monkeypatch.setattr("odradek.cli.node.cluster_search.STRAGGLER_WAIT_S", 60)
    with NodeInProcess() as first, NodeInProcess(seed=1) as second:
        listed = [Address("127.0.0.1", node.port) for node in (first, second)]
        own = asyncio.run(find_cluster(listed[1:], {}))

        assert asyncio.run(find_cluster(listed, {}, own.cluster_id)) == own
        with pytest.raises(CommandFailed, match="belong to different clusters"):
            asyncio.run(find_cluster(listed, {}))


def test_first_machine_creates_no_secret_while_another_one_serves(tmp_path, started, capsys):
    port = free_port()
    with NodeInProcess() as other:
        listed = f"127.0.0.1:{port},127.0.0.1:{other.port}"

        assert up(tmp_path / "data", "--secure", "--port", str(port), "--join", listed) == ExitCode.REFUSED

    assert "has no credentials for the cluster" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


class Waiting(Exception):
    pass


@pytest.mark.parametrize("third", ["new", "down", "with another order"])
def test_first_machine_creates_the_cluster_only_if_all_others_are_new(third, monkeypatch):
    def stop_waiting(message, extra):
        raise Waiting(extra["machines"])

    monkeypatch.setattr(founding.log, "warning", stop_waiting)
    monkeypatch.setattr(founding, "PROBE_TIMEOUT_S", 60)
    *listed, elsewhere = addresses(4)

    async def run():
        third_list = listed[::-1] if third == "with another order" else listed
        async with (
            founding._confirming(listed[1], founding._confirmation(listed)),
            founding._confirming(elsewhere if third == "down" else listed[2], founding._confirmation(third_list)),
        ):
            return await founding.await_cluster(listed, listed[0], {})

    if third == "new":
        assert asyncio.run(run()) is None
    else:
        with pytest.raises(Waiting, match=f"^{listed[2]}$"):
            asyncio.run(run())


def test_hosts_are_compared_by_their_addresses(monkeypatch):
    monkeypatch.setattr(machine_addresses, "_resolved", lambda host: {"a": ["10.0.0.1"], "b": ["10.0.0.2"]}.get(host, [host]))
    monkeypatch.setattr(machine_addresses, "_interface_addresses", lambda: ["10.0.0.2"])

    assert [host for host in ("a", "b") if machine_addresses.is_this_machine(host)] == ["b"]
    assert [host for host in ("a", "b") if machine_addresses.is_same_host(host, "10.0.0.1")] == ["a"]
