"""`odradek context`: saves the addresses and credentials of clusters under names."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "save clusters by name, with address and credentials",
    verbs={
        "add": Entry(
            "save the connection settings of a cluster",
            "odradek.cli.context.add",
            examples=(
                "odradek context add local -b 127.0.0.1:9092",
                "odradek context add production --config client.properties --use",
            ),
        ),
        "list": Entry(
            "list the saved clusters",
            "odradek.cli.context.list",
            examples=("odradek context list", "odradek context list -o json"),
        ),
        "use": Entry(
            "set the cluster that commands use without -b",
            "odradek.cli.context.use",
            examples=("odradek context use production", "ODRADEK_CONTEXT=local odradek topic list"),
        ),
        "show": Entry(
            "show the settings of a saved cluster, without passwords",
            "odradek.cli.context.show",
            examples=("odradek context show", "odradek context show production -o yaml"),
        ),
        "remove": Entry(
            "remove saved clusters",
            "odradek.cli.context.remove",
            examples=("odradek context remove local", "odradek context remove local production"),
        ),
    },
)
