"""`odradek tier`: shows and checks tiered storage."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and check what is in the remote store",
    verbs={
        "status": Entry(
            "show what of each topic is remote, what is local, and what waits and why",
            "odradek.cli.tier.status",
            examples=("odradek tier status", "odradek tier status orders -b 127.0.0.1:9093 -o json"),
        ),
        "check": Entry(
            "compare the store with what the cluster knows of it, and remove what nobody knows",
            "odradek.cli.tier.check",
            examples=("odradek tier check -c server.properties", "odradek tier check --store s3://archive/kafka --remove"),
        ),
    },
)
