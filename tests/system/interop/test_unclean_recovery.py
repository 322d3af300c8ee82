"""An Odradek controller compares the log of an Apache Kafka broker with those of its own brokers."""

from __future__ import annotations

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.reference_kafka import missing_reason
from tests.system.integration.node_process import NodeProcess
from tests.system.interop.mixed_cluster import KafkaProcess, MixedCluster
from tests.system.interop.test_mixed_quorum import values, write


@pytest.mark.timeout(300)
def test_kafka_broker_with_the_longest_log_wins_against_a_wiped_last_leader(tmp_path):
    if reason := missing_reason():
        pytest.skip(reason)
    # Node 1 is the only voter, so the active controller is always an Odradek node.
    kinds = {1: NodeProcess, 2: KafkaProcess, 3: NodeProcess}
    with MixedCluster(tmp_path, kinds, {"broker.session.timeout.ms": "6000"}, is_dynamic=True) as cluster:
        cluster.wait_until_registered()
        admin = AdminClient({"bootstrap.servers": cluster.addresses[1]})
        admin.create_topics([NewTopic("orders", 1, replica_assignment=[[2, 3]])])["orders"].result(60)
        cluster.wait_until_in_sync("orders", 2)
        write(cluster, "orders", b"one")
        cluster.nodes[2].kill()
        cluster.wait_until_in_sync("orders", 1)
        cluster.nodes[3].kill()

        cluster.nodes[3].format()
        cluster.nodes[3].start()
        cluster.nodes[2].start()

        cluster.wait_until_in_sync("orders", 2)
        assert values(cluster, "orders") == [b"one"]
