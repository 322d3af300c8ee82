"""`odradek backup`: backs a cluster up to a bucket continuously, and restores it."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "back up to a bucket, and restore any moment",
    verbs={
        "run": Entry(
            "back a cluster up continuously",
            "odradek.cli.backup.run",
            examples=("odradek backup run s3://backups/shop", "odradek backup run /mnt/backups --context east --window 30d"),
        ),
    },
)
