"""Restores that several commands make together start as one cluster, with a full quorum and every replica in sync."""

import json
import re
from contextlib import ExitStack

import pytest

from tests.backup.restore_buckets import SIZE, write_bucket
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.support.regions import Process, odradek
from tests.support.shell_line import output_of, run_line

pytestmark = pytest.mark.slow


@pytest.fixture
def restore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    # The simulator's clock is years behind.
    write_bucket(tmp_path / "bucket", {"log.retention.ms": "-1"})
    return lambda *words: output_of("backup", "restore", "bucket", *map(str, words))


def check_cluster(directory, commands, bootstrap, voters_count):
    def voters():
        ran = run_line(f"odradek quorum describe -b {bootstrap} -o json")
        return sum(node["role"] != "observer" for node in json.loads(ran.out)["nodes"]) if ran.out else ran.err

    with ExitStack() as stack:
        processes = [Process(directory, f"process-{index}", odradek(*command)) for index, command in enumerate(commands)]
        for process in processes:
            stack.callback(lambda process=process: print(process.output()))
            stack.callback(process.kill)
        for process in processes:
            wait_until(lambda process=process: "stop: Ctrl-C" in process.output() or not process.is_running, "the start", timeout_s=180)
            assert process.is_running
        assert run_line(f"odradek produce orders -b {bootstrap}", b"new\n").code == 0
        assert output_of("consume", "orders", "-e", "-b", bootstrap).split() == ["a", *["b" * SIZE] * 50, "new"]
        wait_until(lambda: output_of("cluster", "status", "-b", bootstrap), accept=lambda text: "all fully in sync" in text)
        eventually(voters, voters_count)
        assert not any("ERROR" in process.output() for process in processes)


def test_local_cluster(restore, tmp_path):
    restore("--data", "shop", "--nodes", 3)
    port = free_port()
    check_cluster(tmp_path, [["up", "--data", "shop", "--nodes", 3, "--port", port]], f"127.0.0.1:{port}", 3)


@pytest.mark.parametrize(("machines_count", "nodes_count", "voters_count"), [(3, 1, 3), (2, 2, 1)])
def test_machines_of_up_join(restore, tmp_path, machines_count, nodes_count, voters_count):
    tokens = re.findall(r"--token (\S+)", restore("--data", "machine-0", "--machines", machines_count, "--nodes", nodes_count))
    for index, token in enumerate(tokens, 1):
        restore("--data", f"machine-{index}", "--token", token)
    hosts, port = [f"127.0.0.{index + 1}" for index in range(machines_count)], free_port()
    addresses = ",".join(f"{host}:{port}" for host in hosts)
    shared = ["--nodes", nodes_count, "--port", port, "--join", addresses]
    commands = [["up", "--data", f"machine-{index}", "--host", host, *shared] for index, host in enumerate(hosts)]
    check_cluster(tmp_path, commands, addresses, voters_count)


@pytest.mark.parametrize("is_static", [True, False])
def test_controller_and_brokers_with_their_own_properties(restore, tmp_path, is_static):
    ports = {node_id: free_port() for node_id in (100, 7, 8)}
    controller = f"127.0.0.1:{ports[100]}"
    quorum = f"controller.quorum.voters=100@{controller}" if is_static else f"controller.quorum.bootstrap.servers={controller}"
    for node_id, port in ports.items():
        role, listener = ("controller", "QUORUM") if node_id == 100 else ("broker", "PLAINTEXT")
        lines = [f"node.id={node_id}", f"process.roles={role}", f"listeners={listener}://127.0.0.1:{port}", quorum]
        lines += ["controller.listener.names=QUORUM", f"log.dirs={node_id}-a,{node_id}-b", f"metadata.log.dir={node_id}-metadata"]
        (tmp_path / f"{node_id}.properties").write_text("\n".join(lines))
    (token,) = re.findall(r"--token (\S+)", restore("-c", "100.properties", "--brokers", 7, 8))
    for node_id in (7, 8):
        restore("-c", f"{node_id}.properties", "--token", token)
    check_cluster(tmp_path, [["start", f"{node_id}.properties"] for node_id in ports], f"127.0.0.1:{ports[7]}", 1)
