"""`odradek broker`: lists, drains and removes brokers."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "list brokers, and empty and remove one that shall go",
    verbs={
        "list": Entry(
            "list the brokers of the cluster, and how much each of them has",
            "odradek.cli.broker.list",
            examples=("odradek broker list -b 127.0.0.1:9093", "odradek broker list -o json"),
        ),
        "drain": Entry(
            "move every replica away from brokers that shall go, or are gone for good",
            "odradek.cli.broker.drain",
            examples=("odradek broker drain 3 --dry-run", "odradek broker drain 3 --throttle 50MB --yes"),
        ),
        "remove": Entry(
            "have the cluster forget a node that is gone for good, and take its vote away",
            "odradek.cli.broker.remove",
            examples=("odradek broker remove 3 --dry-run", "odradek broker remove 3 --yes"),
        ),
    },
)
