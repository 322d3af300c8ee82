"""An in-process Kafka broker for tests. It starts quickly on a free port and leaves nothing behind.

    from odradek.testing import Kafka

    with Kafka() as kafka:
        producer = Producer({"bootstrap.servers": kafka.bootstrap})

pytest provides the fixtures `kafka`, `kafka_cluster` and `topic` without an import. Any client works, in any language.
"""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

# pytest imports this package for the plugin in every run, also of projects that never start a broker.
if TYPE_CHECKING:
    from odradek.testing.container import KafkaContainer
    from odradek.testing.faults import Fault, Faults
    from odradek.testing.kafka import Kafka, KafkaCluster
    from odradek.testing.topics import Group, ReadRecord, Topic
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "Fault": "odradek.testing.faults",
            "Faults": "odradek.testing.faults",
            "Group": "odradek.testing.topics",
            "Kafka": "odradek.testing.kafka",
            "KafkaCluster": "odradek.testing.kafka",
            "KafkaContainer": "odradek.testing.container",
            "ReadRecord": "odradek.testing.topics",
            "Topic": "odradek.testing.topics",
        },
        extra="testing",
    )

__all__ = ["Fault", "Faults", "Group", "Kafka", "KafkaCluster", "KafkaContainer", "ReadRecord", "Topic"]
