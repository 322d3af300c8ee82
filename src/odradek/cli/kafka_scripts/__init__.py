"""Commands that take the flags of Apache Kafka's scripts and print what its scripts print: `odradek kafka-topics` for `kafka-topics.sh`.

Each script is a module of its name with `SCRIPT`, of which only the one that runs is imported. The decisions are those of `odradek.client`;
here are only Kafka's flags, lines and exit codes, which `tests/system/conformance/kafka_scripts` compares with Kafka's own.
"""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "list the scripts of Apache Kafka that odradek is too",
    "odradek.cli.kafka_scripts.aliases",
    examples=("odradek kafka-scripts", "odradek kafka-scripts --into ./bin"),
)
