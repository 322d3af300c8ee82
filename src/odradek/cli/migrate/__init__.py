"""`odradek migrate`: convert the metadata and records of an older Kafka cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "migrate a ZooKeeper-based cluster or old records in place",
    verbs={
        "zookeeper": Entry(
            "convert the metadata and log directories of Kafka 2.8 to 3.9 to KRaft",
            "odradek.cli.migrate.zookeeper",
            examples=(
                "odradek migrate zookeeper --zookeeper zk1:2181/kafka --dry-run",
                "odradek migrate zookeeper -c server.properties --controllers 1@kafka1:9093",
            ),
        ),
        "records": Entry(
            "convert a stopped broker's records from before Kafka 0.11",
            "odradek.cli.migrate.records",
            examples=("odradek migrate records -c server.properties", "odradek migrate records -c server.properties --check-all-batches"),
        ),
        "rollback": Entry(
            "restore the log directories for the old brokers, before the first KRaft start",
            "odradek.cli.migrate.rollback",
            examples=(
                "odradek migrate rollback -c server.properties",
                "odradek migrate rollback -c broker1.properties -c broker2.properties",
            ),
        ),
    },
)
