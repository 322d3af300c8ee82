"""Java's verifiable share consumer, franz-go and confluent-kafka as share consumers, on one node and on three.

They read a compacted topic with aborted transactions. Then a node restarts or stops, and they must get only the new records.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import confluent_kafka
import pytest

from odradek.base.share_dlq_names import share_dlq_name
from odradek.cli.main import main
from odradek.client import AcknowledgeType, NewTopic, TopicPartition
from odradek.client.blocking import Admin, Producer, ShareConsumer
from odradek.testing import KafkaCluster
from tests.broker.share import sparse_logs
from tests.client.share.queue_scenarios import BROKER_SETTINGS
from tests.support.polling import wait_until
from tests.support.tool_server import ToolServer
from tests.system.conformance.clients import toolchain
from tests.system.conformance.clients.json_lines_process import JsonLinesProcess

pytestmark = pytest.mark.timeout(300)
TOPIC, PARTITIONS = "jobs", 3


@pytest.fixture(scope="module")
def clients():
    """Functions that accept at least `count` records as members of a group, and return their partitions and offsets."""
    missing = toolchain.missing_java_tools() or toolchain.missing_franz_go()
    if reason := missing or (None if hasattr(confluent_kafka, "ShareConsumer") else "this confluent-kafka has no share consumer"):
        pytest.skip(reason)
    # The tool never closes its admin client, so it does not run in the JVM that other tests share.
    with closing(ToolServer()) as jvm:
        yield {"java": lambda *arguments: with_java(jvm, *arguments), "franz-go": with_franz_go, "confluent-kafka": with_confluent_kafka}


def with_java(jvm, bootstrap, group, count):
    accepted = []
    # The tool counts gaps as acknowledged records, so it can stop early.
    while len(accepted) < count:
        arguments = ["--bootstrap-server", bootstrap, "--topic", TOPIC, "--group-id", group, "--acknowledgement-mode", "sync"]
        outcome = jvm.run("org.apache.kafka.tools.VerifiableShareConsumer", [*arguments, "--max-messages", str(count - len(accepted))])
        events = [json.loads(line) for line in outcome.text.splitlines()]
        assert all(event["success"] for event in events if event["name"] == "offsets_acknowledged"), outcome.text
        consumed = [it for event in events if event["name"] == "records_consumed" for it in event["partitions"]]
        assert consumed, outcome.errors
        accepted += [(it["partition"], offset) for it in consumed for offset in it["offsets"]]
    return accepted


def with_franz_go(bootstrap, group, count):
    with closing(JsonLinesProcess([str(toolchain.franz_go_program()), bootstrap, "share", TOPIC, group])) as process:
        return [(line["partition"], line["offset"]) for line in (process.response() for _ in range(count))]


def with_confluent_kafka(bootstrap, group, count):
    accepted = []
    settings = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"}

    def work():
        for message in consumer.poll(1):
            assert message.error() is None
            if message.offset() % 5 == 0 and message.delivery_count() == 1:
                consumer.acknowledge(message, confluent_kafka.AcknowledgeType.RELEASE)
            else:
                consumer.acknowledge(message, confluent_kafka.AcknowledgeType.ACCEPT)
                accepted.append((message.partition(), message.offset()))
        assert not any(consumer.commit_sync().values())
        return len(accepted) >= count

    with confluent_kafka.ShareConsumer(settings) as consumer:
        consumer.subscribe([TOPIC])
        wait_until(work)
    return accepted


def leader_of(bootstrap, topic, partition):
    with Admin(bootstrap) as admin:
        return admin.describe_topics([topic]).partition(TopicPartition(topic, partition)).leader_id


@pytest.mark.parametrize("nodes_count", [1, 3])
def test_third_party_share_consumers_get_each_record_once(clients, nodes_count):
    def check(expected):
        bootstrap = ",".join(node.client_address for node in cluster.nodes.values() if node.is_running)
        with ThreadPoolExecutor() as pool:
            runs = {name: pool.submit(client, bootstrap, name, len(expected)) for name, client in clients.items()}
        assert {name: sorted(run.result()) for name, run in runs.items()} == dict.fromkeys(clients, sorted(expected))

    with KafkaCluster(nodes_count, BROKER_SETTINGS | sparse_logs.BROKER_SETTINGS) as cluster:
        sparse_logs.fill(cluster.bootstrap, TOPIC, NewTopic(partition_count=PARTITIONS, settings=sparse_logs.COMPACTED), PARTITIONS)
        for name in clients:
            sparse_logs.configure_group(cluster.bootstrap, name)
        addresses = [cluster.nodes[leader_of(cluster.bootstrap, TOPIC, index)].client_address for index in range(PARTITIONS)]
        offsets = [sparse_logs.compacted_records(address, TOPIC, index) for index, address in enumerate(addresses)]

        check([(index, offset) for index in range(PARTITIONS) for offset in offsets[index]])

        with Producer(cluster.bootstrap) as producer:
            for index in range(PARTITIONS):
                producer.send(TOPIC, b"job", key="new", partition=index)
        # This node is the share coordinator, and leads a partition of the topic.
        node = cluster.nodes[leader_of(cluster.bootstrap, "__share_group_state", 0)]
        node.stop()
        if nodes_count == 1:
            node.start()

        check([(index, max(offsets[index]) + 1) for index in range(PARTITIONS)])


def test_third_party_share_consumers_get_the_jobs_that_are_retried_from_the_dlq(clients):
    with KafkaCluster(1, BROKER_SETTINGS) as cluster:
        with Producer(cluster.bootstrap) as producer:
            producer.send_many(TOPIC, [str(number) for number in range(9)])
        for name, client in clients.items():
            with ShareConsumer(cluster.bootstrap, group_id=name) as consumer, Admin(cluster.bootstrap) as admin:
                consumer.subscribe(TOPIC)
                for _ in range(9):
                    (job,) = consumer.poll(1, timeout_s=60)
                    consumer.acknowledge(job, AcknowledgeType.REJECT if job.offset in (1, 2, 6) else AcknowledgeType.ACCEPT)
                wait_until(lambda name=name: [start.lag for start in admin.share_groups.starts([name]).single().values()] == [0])
            assert main(["dlq", "retry", share_dlq_name(name, TOPIC), "--all", "--yes", "-b", cluster.bootstrap]) == 0

            assert sorted(client(cluster.bootstrap, name, 3)) == [(0, 1), (0, 2), (0, 6)]
