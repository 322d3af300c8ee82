"""`odradek topic`: list, describe, create, alter, delete and export topics."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "list, describe, create, alter, delete and export topics",
    verbs={
        "list": Entry(
            "list the topics of the cluster",
            "odradek.cli.topic.list",
            examples=("odradek topic list --exclude-internal", "odradek topic list -o json"),
        ),
        "describe": Entry(
            "show the partitions of topics; --why explains out-of-sync replicas",
            "odradek.cli.topic.describe",
            examples=("odradek topic describe orders", "odradek topic describe --all-topics --why"),
        ),
        "create": Entry(
            "create topics",
            "odradek.cli.topic.create",
            examples=(
                "odradek topic create payments --partitions 6 --dry-run",
                "odradek topic create payments --set retention.ms=86400000 --if-not-exists",
            ),
        ),
        "alter": Entry(
            "change the partitions, replicas and settings of topics",
            "odradek.cli.topic.alter",
            examples=(
                "odradek topic alter orders --partitions 12 --dry-run",
                "odradek topic alter orders --set retention.ms=86400000 --unset segment.bytes --yes",
            ),
        ),
        "grow": Entry(
            "add partitions to a topic, with a warning about its keys",
            "odradek.cli.topic.grow",
            examples=("odradek topic grow orders 12 --dry-run", "odradek topic grow orders 12 --yes"),
        ),
        "copy": Entry(
            "copy the records of a topic to another topic, on any cluster",
            "odradek.cli.topic.copy",
            examples=("odradek topic copy orders orders-copy", "odradek topic copy orders orders-test --from 2h --to-context local"),
        ),
        "truncate": Entry(
            "delete all or old records of topics, and keep the topics",
            "odradek.cli.topic.truncate",
            examples=("odradek topic truncate orders --before 7d --dry-run", "odradek topic truncate orders --before -2 --yes"),
        ),
        "compact": Entry(
            "compact topics now; --dry-run shows how much space that frees",
            "odradek.cli.topic.compact",
            examples=("odradek topic compact customers --dry-run", "odradek topic compact customers --yes"),
        ),
        "verify": Entry(
            "compare the replicas of topics, and copy differing ones again",
            "odradek.cli.topic.verify",
            examples=("odradek topic verify orders", "odradek topic verify orders -p 0 --copy-from 1 --yes"),
        ),
        "delete": Entry(
            "delete topics with all their records",
            "odradek.cli.topic.delete",
            examples=("odradek topic delete orders --dry-run", "odradek topic delete payments --if-exists --yes"),
        ),
        "export": Entry(
            "write the records of a topic to Parquet files, for DuckDB, pandas, Spark and others",
            "odradek.cli.topic.export",
            examples=(
                "odradek topic export orders --to orders.parquet --from 7d",
                "odradek topic export orders --to ./orders-table --resume",
            ),
        ),
    },
)
