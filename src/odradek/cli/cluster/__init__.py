"""`odradek cluster`: shows a cluster's health and rebalances it."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show how a cluster is doing, and balance it",
    verbs={
        "status": Entry(
            "show nodes, the leader of the quorum, and partitions that lack replicas in sync",
            "odradek.cli.cluster.status",
            examples=("odradek cluster status -b 127.0.0.1:9093", "odradek cluster status -o json"),
        ),
        "balance": Entry(
            "give every broker its share of replicas and leaderships, also one that is new",
            "odradek.cli.cluster.balance",
            examples=("odradek cluster balance --dry-run", "odradek cluster balance --throttle 50MB --yes"),
        ),
    },
)
