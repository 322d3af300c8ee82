"""Third-party clients and Apache Kafka's tools on a cluster of three nodes, one of which dies.

There is one cluster for all of it, and one death: while clients write, read and commit, the broker that leads their partitions is killed.
Afterwards it is started again, and the tools see what an operator of such a cluster looks at and changes.
"""

from __future__ import annotations

import json
import re
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from confluent_kafka import TopicPartition as ConsumedPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from odradek.base.identifiers import TopicPartition
from tests.simulator.checkers.transaction_operations import Isolation
from tests.support import tool_server
from tests.support.metadata_propagation import listed_brokers, wait_for_metadata
from tests.support.reference_kafka import missing_reason
from tests.system.conformance.clients.client import Beginning, Message
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.conformance.eventually import assert_eventually
from tests.system.conformance.failover import (
    AFTER,
    BEFORE,
    BEGINNING_SECONDS_MAX,
    ENDING_SECONDS_MAX,
    FAILOVER_CLIENTS,
    OPERATION_SECONDS_MAX,
    PARTITIONS,
    Activity,
    Failover,
)
from tests.system.conformance.nodes import ODRADEK
from tests.system.integration.node_process import NodeProcess
from tests.system.integration.reading import read_to_end
from tests.system.interop.mixed_cluster import KafkaProcess, MixedCluster

# Three nodes of Apache Kafka take the machine for half a minute.
USUAL_TARGETS = (ODRADEK,)
# The first scenario waits for the whole life of the cluster.
pytestmark = pytest.mark.timeout(300)
NODE_IDS = (1, 2, 3)
DYING = 2
SOURCE = "source"
SETTINGS = {
    "auto.create.topics.enable": "false",
    # The preferred leader comes back when a tool asks for it.
    "auto.leader.rebalance.enable": "false",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}
ACTIVITIES = ("write", "read", "commit")

Outcome = Callable[[str, str], str]
RunTool = Callable[..., str]


@pytest.fixture(scope="module")
def cluster(target: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[MixedCluster]:
    kind = NodeProcess if target == ODRADEK else KafkaProcess
    with MixedCluster(tmp_path_factory.mktemp("cluster"), dict.fromkeys(NODE_IDS, kind), SETTINGS) as cluster:
        cluster.wait_until_registered()
        yield cluster


def topic_of(activity: str, client: str) -> str:
    return f"{activity}-with-{client}"


def create_topics(bootstrap: str, names: Sequence[str], partitions: int = PARTITIONS) -> None:
    """Topics whose partitions are all led by the node that will die."""
    others = [node_id for node_id in NODE_IDS if node_id != DYING]
    topics = [NewTopic(name, partitions, replica_assignment=[[DYING, *others]] * partitions) for name in names]
    # What it has begun ends with the client.
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for future in admin.create_topics(topics).values():
        future.result(OPERATION_SECONDS_MAX)


def write_to_source(bootstrap: str, value: str) -> None:
    for partition in range(PARTITIONS):
        Librdkafka(bootstrap).write(SOURCE, partition, [Message(value=value.encode())])


def begin(activity: Activity, around: Failover) -> Future[None]:
    """In a thread that keeps nobody waiting when a client never comes to its end."""
    outcome: Future[None] = Future()

    def live() -> None:
        try:
            activity(around)
        except BaseException as error:  # the scenario of this activity raises it
            outcome.set_exception(error)
        else:
            outcome.set_result(None)

    threading.Thread(target=live, daemon=True).start()
    return outcome


@pytest.fixture(scope="module")
def outcomes(cluster: MixedCluster) -> Mapping[tuple[str, str], Future[None]]:
    """What became of each activity of each client, all of which have lived through the death."""
    bootstrap, is_dead = cluster.bootstrap, threading.Event()
    present = [name for name, client in FAILOVER_CLIENTS.items() if client.missing_reason() is None]
    named = [(activity, name) for activity in ACTIVITIES for name in present if getattr(FAILOVER_CLIENTS[name], activity) is not None]
    create_topics(bootstrap, [SOURCE])
    create_topics(bootstrap, [topic_of(*one) for one in named if one[0] != "read"], partitions=1)
    write_to_source(bootstrap, BEFORE)
    have_begun = {one: threading.Event() for one in named}
    running: dict[tuple[str, str], Future[None]] = {}
    for activity, name in named:
        around = Failover(
            bootstrap=bootstrap,
            topic=topic_of(activity, name),
            source=SOURCE,
            java=tool_server.shared,
            has_begun=have_begun[activity, name],
            is_dead=is_dead,
        )
        running[activity, name] = begin(getattr(FAILOVER_CLIENTS[name], activity), around)
    deadline = time.monotonic() + BEGINNING_SECONDS_MAX
    while any(not have_begun[one].is_set() and not running[one].done() for one in named) and time.monotonic() < deadline:
        time.sleep(0.02)
    cluster.nodes[DYING].kill()
    is_dead.set()
    write_to_source(bootstrap, AFTER)
    wait(running.values(), ENDING_SECONDS_MAX + OPERATION_SECONDS_MAX)
    cluster.nodes[DYING].start()
    return running


@pytest.fixture
def lived_through(outcomes: Mapping[tuple[str, str], Future[None]], absent: Callable[[str], None]) -> Outcome:
    """The topic of an activity that has come to its end; raises what went wrong with it."""

    def topic(activity: str, client: str) -> str:
        reason = FAILOVER_CLIENTS[client].missing_reason()
        if reason:
            absent(reason)
        outcomes[activity, client].result(timeout=0)
        return topic_of(activity, client)

    return topic


@pytest.mark.parametrize("client_name", list(FAILOVER_CLIENTS))
def test_client_writes_with_all_acks_while_the_leader_dies(client_name: str, lived_through: Outcome, cluster: MixedCluster) -> None:
    topic = lived_through("write", client_name)

    client = Librdkafka(cluster.bootstrap)
    values = [message.value for message in client.read(topic, 0, Beginning(), client.offsets(topic, 0)[1])]
    # Whoever hears nothing writes again, and not all of them are idempotent.
    assert list(dict.fromkeys(values)) == [BEFORE.encode(), AFTER.encode()]


@pytest.mark.parametrize("client_name", list(FAILOVER_CLIENTS))
def test_client_reads_in_a_group_while_the_leader_dies(client_name: str, lived_through: Outcome, cluster: MixedCluster) -> None:
    group = lived_through("read", client_name)

    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group})
    committed = consumer.committed([ConsumedPartition(SOURCE, partition) for partition in range(PARTITIONS)], OPERATION_SECONDS_MAX)
    consumer.close()
    assert [one.offset for one in committed] == [2] * PARTITIONS


@pytest.mark.parametrize("client_name", [name for name, client in FAILOVER_CLIENTS.items() if client.commit is not None])
def test_client_commits_a_transaction_while_the_leader_dies(client_name: str, lived_through: Outcome, cluster: MixedCluster) -> None:
    topic = lived_through("commit", client_name)

    def committed() -> list[bytes]:
        read = read_to_end(cluster.bootstrap, [TopicPartition(topic, 0)], Isolation.READ_COMMITTED)
        return [value for _, value in read[TopicPartition(topic, 0)].records]

    # A transaction is committed when its coordinator has it; its markers come into the partitions a moment later.
    assert_eventually(committed, [BEFORE.encode(), AFTER.encode()])


# Apache Kafka's tools


@pytest.fixture
def tool(cluster: MixedCluster, absent: Callable[[str], None]) -> RunTool:
    """Runs one of Kafka's tools; what it prints."""
    reason = missing_reason()
    if reason:
        absent(reason)

    def run(name: str, *arguments: str) -> str:
        outcome = tool_server.shared().run(f"org.apache.kafka.tools.{name}", ["--bootstrap-server", cluster.bootstrap, *arguments])
        assert outcome.exit_code == 0, outcome.text + outcome.errors
        return outcome.text

    return run


@pytest.fixture
def made_topic(request: pytest.FixtureRequest, cluster: MixedCluster) -> str:
    """A topic of the scenario's own that the node leads that has died before, with all replicas in sync."""
    name = re.sub(r"\W+", "-", request.node.originalname.removeprefix("test_"))
    create_topics(cluster.bootstrap, [name])
    cluster.wait_until_in_sync(name, len(NODE_IDS))
    return name


def test_topics_tool_places_and_describes_replicas(tool: RunTool, cluster: MixedCluster) -> None:
    # The restarted broker leads no new partition while it is fenced.
    assert_eventually(lambda: set(listed_brokers(cluster.addresses[1])), set(NODE_IDS))

    tool("TopicCommand", "--create", "--topic", "placed", "--partitions", "3", "--replication-factor", "3")
    cluster.wait_until_in_sync("placed", len(NODE_IDS))

    described = tool("TopicCommand", "--describe", "--topic", "placed")

    partitions = re.findall(r"Partition: (\d+)\s+Leader: (\d+)\s+Replicas: (\S+)\s+Isr: (\S+)", described)
    assert sorted(partition for partition, *_ in partitions) == ["0", "1", "2"]
    assert {leader for _, leader, *_ in partitions} == {"1", "2", "3"}
    assert all(sorted(replicas.split(",")) == sorted(in_sync.split(",")) == ["1", "2", "3"] for *_, replicas, in_sync in partitions)


def test_metadata_quorum_tool_tells_three_voters(tool: RunTool) -> None:
    status = dict(re.findall(r"^(\w+):\s+(.*)$", tool("MetadataQuorumCommand", "describe", "--status"), re.MULTILINE))
    replication = tool("MetadataQuorumCommand", "describe", "--replication")

    assert status["LeaderId"] in {"1", "2", "3"}
    assert re.findall(r'"id": (\d)', status["CurrentVoters"]) == ["1", "2", "3"]
    assert re.findall(r"^(\d)\s.*(Leader|Follower)", replication, re.MULTILINE)[0] == (status["LeaderId"], "Leader")
    assert len(re.findall(r"^\d\s.*Follower", replication, re.MULTILINE)) == 2


def test_features_tool_tells_what_all_nodes_can(tool: RunTool) -> None:
    levels = dict(re.findall(r"^Feature: (\S+)\s.*FinalizedVersionLevel: (\S+)", tool("FeatureCommand", "describe"), re.MULTILINE))

    assert levels["metadata.version"] == "4.4-IV2"
    assert levels["transaction.version"] == "2"


def test_log_directories_tool_tells_the_replicas_of_each_broker(tool: RunTool, made_topic: str, cluster: MixedCluster) -> None:
    reported = json.loads(tool("LogDirsCommand", "--describe", "--topic-list", made_topic).splitlines()[-1])

    found = {
        broker["broker"]: (directory["logDir"], sorted(partition["partition"] for partition in directory["partitions"]))
        for broker in reported["brokers"]
        for directory in broker["logDirs"]
    }
    partitions = [f"{made_topic}-{index}" for index in range(PARTITIONS)]
    assert found == {node_id: (str(node.data), partitions) for node_id, node in cluster.nodes.items()}


def test_leader_election_tool_brings_the_preferred_leader_back(tool: RunTool, outcomes: object, cluster: MixedCluster) -> None:
    cluster.wait_until_in_sync(SOURCE, len(NODE_IDS))
    assert leaders(cluster, SOURCE).isdisjoint({DYING})

    for partition in range(PARTITIONS):
        elected = tool("LeaderElectionCommand", "--election-type", "preferred", "--topic", SOURCE, "--partition", str(partition))
        assert f"Successfully completed leader election (PREFERRED) for partitions {SOURCE}-{partition}" in elected

    cluster.wait_until(lambda: leaders(cluster, SOURCE) == {DYING}, "the preferred leader leads again")


def test_reassignment_tool_moves_replicas(tool: RunTool, made_topic: str, cluster: MixedCluster, tmp_path: Path) -> None:
    plan = tmp_path / "plan.json"
    moves = [{"topic": made_topic, "partition": partition, "replicas": [3, 1]} for partition in range(PARTITIONS)]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))

    begun = tool("reassign.ReassignPartitionsCommand", "--execute", "--reassignment-json-file", str(plan))

    assert "Successfully started partition reassignment" in begun
    cluster.wait_until(
        lambda: "is still in progress" not in tool("reassign.ReassignPartitionsCommand", "--verify", "--reassignment-json-file", str(plan)),
        "the replicas are moved",
    )
    wait_for_metadata(cluster.bootstrap)
    described = tool("TopicCommand", "--describe", "--topic", made_topic)
    placed = re.findall(r"Replicas: (\S+)\s+Isr: (\S+)", described)
    assert [(replicas, set(in_sync.split(","))) for replicas, in_sync in placed] == [("3,1", {"1", "3"})] * PARTITIONS
    assert "No partition reassignments found." in tool("reassign.ReassignPartitionsCommand", "--list")


def leaders(cluster: MixedCluster, topic: str) -> set[int]:
    partitions = (
        AdminClient({"bootstrap.servers": cluster.bootstrap}).list_topics(topic, timeout=OPERATION_SECONDS_MAX).topics[topic].partitions
    )
    return {partition.leader for partition in partitions.values()}
