"""The server.properties that `odradek start --example` prints: a single node that can be formatted and started without changes."""

from __future__ import annotations

import argparse
from typing import Final

EXAMPLE: Final = """\
# A combined broker and controller. Format it once, then start it:
#   odradek storage format --standalone -t "$(odradek storage random-uuid)" -c server.properties
#   odradek start server.properties
# The names are those of Apache Kafka; omitted settings use their defaults.

process.roles=broker,controller
node.id=1

# Clients connect to the first listener. The second is for the metadata quorum.
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093

# One or more directories, relative to the working directory; absolute paths are safer.
log.dirs=data

# Partition count of automatically created topics.
num.partitions=1

# A single node holds one replica. Kafka's default of 3 for internal topics would block consumer groups and transactions.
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
