"""`odradek storage`: format, show and restore data directories."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "format, show and restore data directories",
    verbs={
        "format": Entry(
            "format the directories of a node, as kafka-storage format does",
            "odradek.cli.storage.format",
            examples=(
                'odradek storage format --standalone -t "$(odradek storage random-uuid)" -c server.properties',
                "odradek storage format --no-initial-controllers --ignore-formatted -t 5L6g3nShT-eMCtK--X86sw -c server.properties",
            ),
        ),
        "info": Entry(
            "show the cluster, node and problems of data directories",
            "odradek.cli.storage.info",
            examples=("odradek storage info -c server.properties", "odradek storage info --data ./data"),
        ),
        "restore": Entry(
            "restore a stopped node from a backup, as a new history",
            "odradek.cli.storage.restore",
            examples=("odradek storage restore ./backup --data ./data --yes", "odradek storage restore --in-place -c server.properties"),
        ),
        "random-uuid": Entry(
            "print a random id for a new cluster",
            "odradek.cli.storage.random_uuid",
            examples=("odradek storage random-uuid", 'odradek storage format -t "$(odradek storage random-uuid)" -c server.properties'),
        ),
    },
)
