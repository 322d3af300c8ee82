"""The settings that `odradek up --nodes N` gives to each node."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.cli.node.local_cluster import NODES_MAX, cluster_properties
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.settings_file import load_broker_settings

DATA = Path("/somewhere/cluster")


def properties_of(node_count: int, port: int | None = None, **given: str) -> dict[int, dict[str, str]]:
    return cluster_properties(
        node_count, host=None, port=port, data=DATA, given={name.replace("_", "."): value for name, value in given.items()}
    )


def test_nodes_have_ports_in_a_row_and_directories_in_one_folder() -> None:
    nodes = properties_of(3)

    assert [node["listeners"] for node in nodes.values()] == [
        "PLAINTEXT://localhost:9092,CONTROLLER://127.0.0.1:10092",
        "PLAINTEXT://localhost:9093,CONTROLLER://127.0.0.1:10093",
        "PLAINTEXT://localhost:9094,CONTROLLER://127.0.0.1:10094",
    ]
    assert [node["log.dirs"] for node in nodes.values()] == [f"{DATA}/node-{node_id}" for node_id in (1, 2, 3)]
    assert {node["controller.quorum.bootstrap.servers"] for node in nodes.values()} == {"127.0.0.1:10092,127.0.0.1:10093,127.0.0.1:10094"}
    assert {node["odradek.controller.addresses"] for node in nodes.values()} == {"1@127.0.0.1:10092,2@127.0.0.1:10093,3@127.0.0.1:10094"}


@pytest.mark.parametrize(
    ("host", "address"),
    [(None, "127.0.0.1:9093"), ("::1", "[::1]:9093"), ("0.0.0.0", "localhost:9093"), ("kafka.example", "kafka.example:9093")],
)
def test_every_node_advertises_an_address_that_clients_can_dial(host: str | None, address: str) -> None:
    nodes = cluster_properties(3, host=host, port=None, data=DATA, given={})

    assert nodes[2]["advertised.listeners"] == f"PLAINTEXT://{address}"


@pytest.mark.parametrize(("node_count", "replicas", "min_in_sync"), [(2, "2", "1"), (3, "3", "2"), (5, "3", "2")])
def test_topics_have_up_to_three_replicas_and_three_need_two_in_sync(node_count: int, replicas: str, min_in_sync: str) -> None:
    for node in properties_of(node_count).values():
        factors = {value for name, value in node.items() if name.endswith("replication.factor")}
        in_sync = {value for name, value in node.items() if name.endswith((".min.isr", "min.insync.replicas"))}
        assert (factors, in_sync) == ({replicas}, {min_in_sync})


def test_settings_of_the_user_hold_for_every_node() -> None:
    assert {node["num.partitions"] for node in properties_of(3, num_partitions="6").values()} == {"6"}


def test_setting_that_differs_between_nodes_is_refused_with_its_name() -> None:
    with pytest.raises(CommandFailed, match=r"log\.dirs, node\.id cannot be set with --nodes") as failed:
        properties_of(3, node_id="7", log_dirs="/data")

    assert failed.value.code == ExitCode.WRONG_USAGE


@pytest.mark.parametrize("port", [9092, 64_533, 65_535 - NODES_MAX + 1, 0])
def test_settings_of_the_largest_cluster_are_valid_whatever_its_first_port(port: int) -> None:
    nodes = properties_of(NODES_MAX, port)

    ports = [int(listener.rpartition(":")[2]) for node in nodes.values() for listener in node["listeners"].split(",")]
    assert len(set(ports)) == 2 * NODES_MAX
    for node in nodes.values():
        load_broker_settings(node)


def test_ports_beyond_the_last_one_are_refused() -> None:
    with pytest.raises(CommandFailed, match="3 nodes need consecutive ports from 65534, but the highest port is 65535"):
        properties_of(3, 65_534)
