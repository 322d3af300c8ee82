"""`odradek tier`: shows and checks tiered storage."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and check tiered storage",
    verbs={
        "status": Entry(
            "show the remote, local and pending data of each topic",
            "odradek.cli.tier.status",
            examples=("odradek tier status", "odradek tier status orders -b 127.0.0.1:9093 -o json"),
        ),
        "check": Entry(
            "compare the store with the remote log metadata, and remove orphaned objects",
            "odradek.cli.tier.check",
            examples=("odradek tier check -c server.properties", "odradek tier check --store s3://archive/kafka --remove"),
        ),
    },
)
