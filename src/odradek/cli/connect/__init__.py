"""`odradek connect`: move data between topics and databases, search engines, files."""

from typing import Final

from odradek.cli.entry import Entry

PORT_DEFAULT: Final = 8083

COMMAND: Final = Entry(
    "move data between topics and databases, search engines, files",
    verbs={
        "run": Entry(
            "start a worker of Kafka Connect over any Kafka cluster",
            "odradek.cli.connect.run",
            examples=("odradek connect run", "odradek connect run -b kafka:9092 orders-to-search.json"),
        ),
        "create": Entry(
            "create connectors from files, or change those that there are",
            "odradek.cli.connect.create",
            examples=("odradek connect create orders-to-search.json", "odradek connect create *.json --url http://connect:8083"),
        ),
        "validate": Entry(
            "say what is wrong with the configuration of a connector, and create nothing",
            "odradek.cli.connect.validate",
            examples=("odradek connect validate orders-to-search.json", "odradek connect validate orders-to-search.json -o json"),
        ),
        "try": Entry(
            "show what a sink would get of the next records, and write nothing",
            "odradek.cli.connect.dry_run",
            examples=(
                "odradek connect try orders-to-search.json --records 10",
                "odradek connect try orders-to-search.json --latest -o json",
            ),
        ),
        "list": Entry(
            "list connectors, and how they are doing",
            "odradek.cli.connect.list",
            examples=("odradek connect list", "odradek connect list -o json"),
        ),
        "describe": Entry(
            "show the settings of a connector",
            "odradek.cli.connect.describe",
            examples=("odradek connect describe orders-to-search", "odradek connect describe orders-to-search -o json > copy.json"),
        ),
        "status": Entry(
            "show the tasks of a connector, and why they have failed",
            "odradek.cli.connect.status",
            examples=("odradek connect status orders-to-search", "odradek connect status orders-to-search --trace"),
        ),
        "logs": Entry(
            "show what a connector has logged lately",
            "odradek.cli.connect.logs",
            examples=("odradek connect logs orders-to-search", "odradek connect logs orders-to-search -o json"),
        ),
        "pause": Entry(
            "have connectors rest; they keep their connections, with --stop they give them up",
            "odradek.cli.connect.pause",
            examples=("odradek connect pause orders-to-search", "odradek connect pause orders-to-search --stop"),
        ),
        "resume": Entry(
            "have connectors go on that rest or are stopped",
            "odradek.cli.connect.resume",
            examples=("odradek connect resume orders-to-search", "odradek connect resume orders-to-search files-in"),
        ),
        "restart": Entry(
            "start connectors anew with their tasks, or only what has failed",
            "odradek.cli.connect.restart",
            examples=("odradek connect restart orders-to-search", "odradek connect restart orders-to-search --failed"),
        ),
        "offsets": Entry(
            "show how far a connector has come, or have it begin anew",
            "odradek.cli.connect.offsets",
            examples=("odradek connect offsets orders-to-search", "odradek connect offsets orders-to-search --reset --yes"),
        ),
        "letters": Entry(
            "bring back records that a connector could not move",
            verbs={
                "list": Entry(
                    "show what went wrong, and how often",
                    "odradek.cli.connect.dlq_list",
                    examples=("odradek connect letters list orders-to-search", "odradek connect letters list orders-to-search -o json"),
                ),
                "show": Entry(
                    "show the records, each with its reason",
                    "odradek.cli.connect.dlq_show",
                    examples=(
                        "odradek connect letters show orders-to-search",
                        "odradek connect letters show orders-to-search 0:5 -o json",
                    ),
                ),
                "retry": Entry(
                    "send records through the connector again, exactly these and once",
                    "odradek.cli.connect.dlq_retry",
                    examples=(
                        "odradek connect letters retry orders-to-search --kind a41f09 --yes",
                        "odradek connect letters retry orders-to-search --all --dry-run",
                    ),
                ),
                "discard": Entry(
                    "give records up for good",
                    "odradek.cli.connect.dlq_discard",
                    examples=(
                        "odradek connect letters discard orders-to-search 0:5 0:6 --yes",
                        "odradek connect letters discard orders-to-search --all --dry-run",
                    ),
                ),
            },
        ),
        "delete": Entry(
            "delete connectors; how far they have come stays known",
            "odradek.cli.connect.delete",
            examples=("odradek connect delete orders-to-search --dry-run", "odradek connect delete orders-to-search --yes"),
        ),
    },
)
