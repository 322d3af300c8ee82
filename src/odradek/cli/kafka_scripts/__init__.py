"""Commands with the same flags and output as Apache Kafka's scripts, such as `odradek kafka-topics` for `kafka-topics.sh`.

Each script is a module that defines `SCRIPT` and is imported only when it runs. The logic is in `odradek.client`. This package has only
Kafka's flags, output and exit codes, which `tests/system/conformance/kafka_scripts` compares with Kafka's own.
"""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "list the Apache Kafka scripts that odradek provides",
    "odradek.cli.kafka_scripts.aliases",
    examples=("odradek kafka-scripts", "odradek kafka-scripts --into ./bin"),
)
