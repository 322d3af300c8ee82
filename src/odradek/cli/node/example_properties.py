"""The server.properties that `odradek start --example` prints: a single node that can be formatted and started without changes."""

from __future__ import annotations

import argparse
from typing import Final

EXAMPLE: Final = """\
# One node, broker and controller at once. It is set up once and then started:
#   odradek storage format --standalone -t "$(odradek storage random-uuid)" -c server.properties
#   odradek start server.properties
# The names are those of Apache Kafka; what is not set has its default.

process.roles=broker,controller
node.id=1

# Clients connect to the first listener. The second is for the metadata quorum.
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093

# One or more directories, from where the node is started; from the root is safer.
log.dirs=data

# Topics that clients create by writing to them.
num.partitions=1

# One node keeps one replica of each topic. Kafka's default of 3 for its own topics leaves consumers and transactions waiting.
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1

# Records are deleted after a week.
log.retention.hours=168
"""


class PrintExample(argparse.Action):
    """Prints the example and exits. As with `--help`, the required arguments can be omitted."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        print(EXAMPLE, end="")
        parser.exit()
