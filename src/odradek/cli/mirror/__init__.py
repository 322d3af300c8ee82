"""`odradek mirror`: replicates topics to another cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "replicate topics to another cluster",
    verbs={
        "run": Entry(
            "replicate topics and their settings until stopped",
            "odradek.cli.mirror.run",
            examples=("odradek mirror run mm2.properties", "odradek mirror run --from east=kafka:9092 --to west=127.0.0.1:9092"),
        ),
        "status": Entry(
            "show replication lag in records and seconds",
            "odradek.cli.mirror.status",
            examples=("odradek mirror status mm2.properties", "odradek mirror status mm2.properties --clusters west -o json"),
        ),
        "failover": Entry(
            "fail consumer groups, or the whole flow, over to the target cluster",
            "odradek.cli.mirror.failover",
            examples=(
                "odradek mirror failover billing --file mm2.properties --dry-run",
                "odradek mirror failover --all --file mm2.properties --yes",
            ),
        ),
        "resume": Entry(
            "let a flow that has failed over copy again",
            "odradek.cli.mirror.resume",
            examples=("odradek mirror resume mm2.properties --dry-run", "odradek mirror resume mm2.properties --clusters west --yes"),
        ),
    },
)
