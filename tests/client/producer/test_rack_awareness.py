"""`partitioner.rack.aware`: records without a key go to the leaders in the producer's rack."""

import pytest

from odradek.base.errors import SettingError
from odradek.client.blocking import Admin, Producer
from odradek.testing import KafkaCluster


class RackedCluster(KafkaCluster):
    def _properties(self, nodes, settings):
        for properties in super()._properties(nodes, settings):
            yield {**properties, "broker.rack": f"rack-{properties['node.id']}"}


def test_records_without_a_key_stay_in_the_rack_unless_it_has_no_leader():
    def leaders_used(rack):
        settings = {"partitioner.rack.aware": True, "client.rack": rack, "batch.size": 1}
        with Producer(cluster.bootstrap, settings) as producer:
            deliveries = [producer.send(topic.name, b"value") for _ in range(200)]
        return {partitions[delivery.result().partition].leader_id for delivery in deliveries}

    with RackedCluster(2) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.create_topic(partitions=4)
        partitions = admin.describe_topics([topic.name]).topics[topic.name].partitions

        assert (leaders_used("rack-2"), leaders_used("elsewhere")) == ({2}, {1, 2})


def test_rack_awareness_needs_a_rack():
    with pytest.raises(SettingError, match=r"needs client\.rack"):
        Producer("127.0.0.1:1", {"partitioner.rack.aware": True})
