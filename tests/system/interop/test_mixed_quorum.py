"""Odradek and Apache Kafka in one cluster: each can lead the quorum, follow the other, and be replaced by an empty machine."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest

from odradek.base.identifiers import uuid_to_text
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.metadata.record_codec import decode_metadata_records
from odradek.raft.batches import read_batches
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from tests.support import tool_server
from tests.support.reference_kafka import ToolOutcome, missing_reason
from tests.system.conformance.clients.client import Beginning, Message
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.node_process import NodeProcess
from tests.system.interop.mixed_cluster import KafkaProcess, MixedCluster, PreviousKafkaProcess

SCENARIO_SECONDS_MAX: Final = 500
# So little that there is a snapshot when a node comes back with an empty disk.
SNAPSHOT_BYTES: Final = 2000


@pytest.fixture(scope="module", autouse=True)
def _kafka_is_here() -> None:
    reason = missing_reason()
    if reason:
        pytest.skip(reason)


@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
@pytest.mark.parametrize(
    ("lost", "others"),
    [
        pytest.param(KafkaProcess, NodeProcess, id="kafka"),
        pytest.param(NodeProcess, KafkaProcess, id="odradek"),
        pytest.param(PreviousKafkaProcess, NodeProcess, id="previous-kafka", marks=pytest.mark.slow),
        pytest.param(NodeProcess, PreviousKafkaProcess, id="odradek-among-previous-kafka", marks=pytest.mark.slow),
    ],
)
def test_lost_node_of_one_kind_is_replaced_in_a_quorum_of_the_other(
    lost: type[NodeProcess], others: type[NodeProcess], tmp_path: Path
) -> None:
    settings = {"metadata.log.max.record.bytes.between.snapshots": str(SNAPSHOT_BYTES)}
    with MixedCluster(tmp_path, {1: lost, 2: others, 3: others}, settings) as cluster:
        cluster.wait_until_registered()
        cluster.create_topic("before")
        write(cluster, "before", b"one")

        # Whoever led, a node of the other kind does now.
        cluster.nodes[1].kill()
        cluster.wait_until_in_sync("before", 2)
        write(cluster, "before", b"two")
        for number in range(5):
            Librdkafka(cluster.bootstrap).create_topic(f"between-{number}", partition_count=3, replication_factor=2)

        cluster.nodes[1].format()
        cluster.nodes[1].start()
        cluster.wait_until_in_sync("before", 3)
        cluster.create_topic("after")
        write(cluster, "after", b"three")

        assert values(cluster, "before") == [b"one", b"two"]
        assert values(cluster, "after") == [b"three"]

        # Fixed voters become such that can change: each has to tell the leader its directory, in a form that both kinds understand.
        run_until_done(cluster, "FeatureCommand", "upgrade", "--feature", "kraft.version=1")
        status = run_until_done(cluster, "MetadataQuorumCommand", "describe", "--status")
        assert len(re.findall(r'"directoryId": "[\w-]{22}"', status.partition("CurrentVoters")[2].partition("\n")[0])) == 3
        cluster.create_topic("with-voters-that-can-change")


@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
@pytest.mark.parametrize(("first", "others"), [(KafkaProcess, NodeProcess), (NodeProcess, KafkaProcess)], ids=["kafka", "odradek"])
def test_quorum_goes_from_one_kind_to_the_other_by_both_tools(first: type[NodeProcess], others: type[NodeProcess], tmp_path: Path) -> None:
    with MixedCluster(tmp_path, {1: first, 2: others, 3: others}, is_dynamic=True) as cluster:
        cluster.wait_until_registered()
        run_until_done(cluster, "MetadataQuorumCommand", "--command-config", str(cluster.nodes[2].properties), "add-controller")
        cluster.wait_until(lambda: odradek_quorum(cluster, "add-voter", "3", cluster.controllers[3]) == ExitCode.DONE, "node 3 votes")

        meta = read_meta_properties(RealFileSystem(), str(cluster.nodes[1].data))
        assert meta is not None
        assert meta.directory_id is not None
        # The leader leaves last of all, when the others have agreed to it.
        run_until_done(
            cluster,
            "MetadataQuorumCommand",
            "remove-controller",
            "--controller-id=1",
            f"--controller-directory-id={uuid_to_text(meta.directory_id)}",
        )

        status = run_until_done(cluster, "MetadataQuorumCommand", "describe", "--status")
        assert re.findall(r"LeaderId: +([23])\n", status)
        assert re.findall(r'"id": (\d)', status.partition("CurrentVoters")[2].partition("\n")[0]) == ["2", "3"]
        cluster.create_topic("after")
        cluster.wait_until(lambda: odradek_quorum(cluster, "remove-voter", "3") == ExitCode.DONE, "node 3 votes no more")

        # One kind writes the UnregisterControllerRecord, and a node of the other kind replays it and registers again.
        registrations_count = controller_records(cluster.nodes[2]).count("RegisterControllerRecord")
        run_until_done(cluster, "ClusterTool", "unregister-controller", "--id", "1", is_subcommand=True)
        cluster.wait_until(
            lambda: (
                controller_records(cluster.nodes[1])[registrations_count:] == ["UnregisterControllerRecord", "RegisterControllerRecord"]
            ),
            "node 1 registers again",
        )


def controller_records(node: NodeProcess) -> list[str]:
    data = (node.data / "__cluster_metadata-0" / f"{0:020}.log").read_bytes()
    names = (record.NAME for batch in read_batches(data) for record in decode_metadata_records(batch.values))
    return [name for name in names if name.endswith("egisterControllerRecord")]


def odradek_quorum(cluster: MixedCluster, *words: str) -> int:
    """The exit code of `odradek quorum`."""
    return main(["quorum", *words, "-b", cluster.addresses[2], "--yes"])


def run_until_done(cluster: MixedCluster, tool: str, *arguments: str, is_subcommand: bool = False) -> str:
    """What one of Kafka's tools says, as soon as the quorum has a leader that can do it."""
    outcomes: list[ToolOutcome] = []

    def is_done() -> bool:
        bootstrap = ["--bootstrap-server", cluster.addresses[2]]
        asked = [*arguments, *bootstrap] if is_subcommand else [*bootstrap, *arguments]
        outcomes.append(tool_server.shared().run(f"org.apache.kafka.tools.{tool}", asked))
        return outcomes[-1].exit_code == 0

    cluster.wait_until(is_done, " ".join(arguments))
    return outcomes[-1].text


def write(cluster: MixedCluster, topic: str, value: bytes) -> None:
    Librdkafka(cluster.bootstrap).write(topic, 0, [Message(value=value)])


def values(cluster: MixedCluster, topic: str) -> list[bytes | None]:
    client = Librdkafka(cluster.bootstrap)
    end_offset = client.offsets(topic, 0)[1]
    return [message.value for message in client.read(topic, 0, Beginning(), end_offset)]
