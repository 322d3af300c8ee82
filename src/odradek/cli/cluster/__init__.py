"""`odradek cluster`: shows a cluster's health, and rebalances or rebuilds it."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show cluster health, and balance or rebuild the cluster",
    verbs={
        "status": Entry(
            "show nodes, the quorum leader and under-replicated partitions",
            "odradek.cli.cluster.status",
            examples=("odradek cluster status -b 127.0.0.1:9093", "odradek cluster status -o json"),
        ),
        "balance": Entry(
            "spread data, traffic and leaders evenly over all brokers, including new ones",
            "odradek.cli.cluster.balance",
            examples=("odradek cluster balance --dry-run", "odradek cluster balance --throttle 50MB --yes"),
        ),
        "rebuild": Entry(
            "rebuild a cluster from a stopped survivor, after most voters were lost",
            "odradek.cli.cluster.rebuild",
            examples=("odradek cluster rebuild --data data --dry-run", "odradek cluster rebuild -c server.properties --keep 4 5"),
        ),
        "moves": Entry(
            "list and cancel the reassignments in progress",
            verbs={
                "list": Entry(
                    "show the reassignments in progress and how much they have copied",
                    "odradek.cli.cluster.moves_list",
                    examples=("odradek cluster moves list --watch", "odradek cluster moves list orders -o json"),
                ),
                "cancel": Entry(
                    "return moving partitions to their original replicas",
                    "odradek.cli.cluster.moves_cancel",
                    examples=("odradek cluster moves cancel --dry-run", "odradek cluster moves cancel orders --yes"),
                ),
            },
        ),
    },
)
