"""An in-process Kafka broker for tests. It starts quickly on a free port and leaves nothing behind.

    from odradek.testing import Kafka

    with Kafka() as kafka:
        producer = Producer({"bootstrap.servers": kafka.bootstrap})

pytest provides the fixtures `kafka`, `kafka_cluster` and `topic` without an import. Any client works, in any language.
"""

from odradek.testing.container import KafkaContainer
from odradek.testing.faults import Fault, Faults
from odradek.testing.kafka import Kafka, KafkaCluster
from odradek.testing.topics import Group, ReadRecord, Topic

__all__ = ["Fault", "Faults", "Group", "Kafka", "KafkaCluster", "KafkaContainer", "ReadRecord", "Topic"]
