"""`odradek cluster`: shows a cluster's health, and rebalances, rebuilds or forks it."""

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
        "fork": Entry(
            "make a copied data directory a separate cluster, with a new id",
            "odradek.cli.cluster.fork",
            examples=("odradek cluster fork --data copy --dry-run", "odradek cluster fork --data copy --keep 2 3"),
        ),
        "secret": Entry(
            "rotate the CA and the passwords of `up --secure`",
            verbs={
                "create": Entry(
                    "step 1, on one machine: generate a new secret, and accept it too",
                    "odradek.cli.cluster.secret.create",
                    examples=("odradek cluster secret create", "odradek cluster secret create --data kafka-1"),
                ),
                "add": Entry(
                    "step 2, on the other machines: accept the new secret too",
                    "odradek.cli.cluster.secret.add",
                    examples=("odradek cluster secret add next.secret", "odradek cluster secret add next.secret --data kafka-2"),
                ),
                "use": Entry(
                    "step 3, on each machine: switch to the new secret; then restart it",
                    "odradek.cli.cluster.secret.use",
                    examples=("odradek cluster secret use --data kafka-1 -b 127.0.0.1:9093", "odradek cluster secret use --force"),
                ),
                "retire": Entry(
                    "step 4, on each machine: reject the old secret",
                    "odradek.cli.cluster.secret.retire",
                    examples=("odradek cluster secret retire --data kafka-1 -b 127.0.0.1:9093", "odradek cluster secret retire --force"),
                ),
                "cancel": Entry(
                    "undo create or add on this machine",
                    "odradek.cli.cluster.secret.cancel",
                    examples=("odradek cluster secret cancel --data kafka-1 -b 127.0.0.1:9093", "odradek cluster secret cancel --force"),
                ),
                "status": Entry(
                    "show each broker's secrets and its next step",
                    "odradek.cli.cluster.secret.status",
                    examples=("odradek cluster secret status --data kafka-1 -b 127.0.0.1:9093", "odradek cluster secret status -o json"),
                ),
            },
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
