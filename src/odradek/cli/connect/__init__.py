"""`odradek connect`: runs Kafka Connect workers and manages their connectors."""

from typing import Final

from odradek.cli.entry import Entry

PORT_DEFAULT: Final = 8083

COMMAND: Final = Entry(
    "move data between topics and databases, search engines, files",
    verbs={
        "run": Entry(
            "start a Kafka Connect worker for any Kafka cluster",
            "odradek.cli.connect.run",
            examples=("odradek connect run", "odradek connect run -b kafka:9092 orders-to-search.json"),
        ),
        "create": Entry(
            "create or update connectors from files",
            "odradek.cli.connect.create",
            examples=("odradek connect create orders-to-search.json", "odradek connect create *.json --url http://connect:8083"),
        ),
        "validate": Entry(
            "validate a connector configuration without creating the connector",
            "odradek.cli.connect.validate",
            examples=("odradek connect validate orders-to-search.json", "odradek connect validate orders-to-search.json -o json"),
        ),
        "try": Entry(
            "preview the records that a sink would receive, without writing",
            "odradek.cli.connect.dry_run",
            examples=(
                "odradek connect try orders-to-search.json --records 10",
                "odradek connect try orders-to-search.json --latest -o json",
            ),
        ),
        "list": Entry(
            "list connectors and their states",
            "odradek.cli.connect.list",
            examples=("odradek connect list", "odradek connect list -o json"),
        ),
        "describe": Entry(
            "show the settings of a connector; only JSON and YAML include secrets",
            "odradek.cli.connect.describe",
            examples=("odradek connect describe orders-to-search", "odradek connect describe orders-to-search -o json > copy.json"),
        ),
        "status": Entry(
            "show the tasks of a connector, and why they have failed",
            "odradek.cli.connect.status",
            examples=("odradek connect status orders-to-search", "odradek connect status orders-to-search --trace"),
        ),
        "logs": Entry(
            "show the recent log lines of a connector",
            "odradek.cli.connect.logs",
            examples=("odradek connect logs orders-to-search", "odradek connect logs orders-to-search -o json"),
        ),
        "pause": Entry(
            "pause connectors; --stop also closes their connections",
            "odradek.cli.connect.pause",
            examples=("odradek connect pause orders-to-search", "odradek connect pause orders-to-search --stop"),
        ),
        "resume": Entry(
            "resume paused or stopped connectors",
            "odradek.cli.connect.resume",
            examples=("odradek connect resume orders-to-search", "odradek connect resume orders-to-search files-in"),
        ),
        "restart": Entry(
            "restart connectors and their tasks, or only the failed ones",
            "odradek.cli.connect.restart",
            examples=("odradek connect restart orders-to-search", "odradek connect restart orders-to-search --failed"),
        ),
        "transfer": Entry(
            "give connectors another owner",
            "odradek.cli.connect.transfer",
            examples=(
                "odradek connect transfer orders-to-search --to payments",
                "odradek connect transfer orders-to-search files-in --to User:ci",
            ),
        ),
        "offsets": Entry(
            "show or reset a connector's offsets",
            "odradek.cli.connect.offsets",
            examples=("odradek connect offsets orders-to-search", "odradek connect offsets orders-to-search --reset --yes"),
        ),
        "compare": Entry(
            "compare and repair the topics of a CDC source, or the target of a sink",
            "odradek.cli.connect.compare",
            examples=("odradek connect compare orders-cdc", "odradek connect compare orders-cdc public.orders --repair --yes"),
        ),
        "plugins": Entry(
            "list a worker's connectors, transformations and converters, or the settings of one",
            "odradek.cli.connect.plugins",
            examples=("odradek connect plugins", "odradek connect plugins RegexRouter"),
        ),
        "delete": Entry(
            "delete connectors; their offsets are kept",
            "odradek.cli.connect.delete",
            examples=("odradek connect delete orders-to-search --dry-run", "odradek connect delete orders-to-search --yes"),
        ),
    },
)
