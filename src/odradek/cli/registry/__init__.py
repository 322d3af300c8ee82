"""`odradek registry`: runs a schema registry on any Kafka cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "start a schema registry for any Kafka cluster",
    "odradek.cli.registry.run",
    examples=("odradek registry", "odradek registry -b kafka:9092 --host 0.0.0.0 --port 8081"),
)
