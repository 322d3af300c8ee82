"""`odradek mirror`: keep copies of topics in another cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "keep copies of topics in another cluster",
    verbs={
        "run": Entry(
            "copy topics with their settings until it is stopped",
            "odradek.cli.mirror.run",
            examples=("odradek mirror run mm2.properties", "odradek mirror run --from east=kafka:9092 --to west=127.0.0.1:9092"),
        ),
        "status": Entry(
            "show how far the copies are behind, in records and seconds",
            "odradek.cli.mirror.status",
            examples=("odradek mirror status mm2.properties", "odradek mirror status mm2.properties --clusters west -o json"),
        ),
        "failover": Entry(
            "have groups go on in the copies, at the record that is next",
            "odradek.cli.mirror.failover",
            examples=(
                "odradek mirror failover billing --file mm2.properties --dry-run",
                "odradek mirror failover billing search --file mm2.properties --yes",
            ),
        ),
    },
)
