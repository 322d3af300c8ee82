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
        "restore": Entry(
            "build a cluster as it was at one instant",
            "odradek.cli.backup.restore",
            examples=(
                "odradek backup restore s3://backups/shop --data shop",
                "odradek backup restore /mnt/backups --at '2 hours ago' --data test --rehearse",
            ),
        ),
    },
)
