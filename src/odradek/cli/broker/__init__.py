"""`odradek broker`: lists, drains and removes brokers."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "list, drain and remove brokers",
    verbs={
        "list": Entry(
            "list the brokers of the cluster and their load",
            "odradek.cli.broker.list",
            examples=("odradek broker list -b 127.0.0.1:9093", "odradek broker list -o json"),
        ),
        "drain": Entry(
            "move all replicas off brokers that are being retired or are lost",
            "odradek.cli.broker.drain",
            examples=("odradek broker drain 3 --dry-run", "odradek broker drain 3 --throttle 50MB --yes"),
        ),
        "remove": Entry(
            "unregister a retired node and remove it from the quorum",
            "odradek.cli.broker.remove",
            examples=("odradek broker remove 3 --dry-run", "odradek broker remove 3 --yes"),
        ),
    },
)
