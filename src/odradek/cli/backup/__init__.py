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
            "restore a cluster or a topic as it was at one instant",
            "odradek.cli.backup.restore",
            examples=(
                "odradek backup restore s3://backups/shop --at '2 hours ago' --data shop",
                "odradek backup restore s3://backups/shop --topic orders --as orders-old",
            ),
        ),
        "list": Entry(
            "show the times that a bucket can restore",
            "odradek.cli.backup.list",
            examples=("odradek backup list s3://backups/shop", "odradek backup list /mnt/backups -o json"),
        ),
        "verify": Entry(
            "check every object of a backup",
            "odradek.cli.backup.verify",
            examples=("odradek backup verify s3://backups/shop", "odradek backup verify /mnt/backups --compare --context east"),
        ),
        "forget": Entry(
            "stop reporting a backup, or start a new copy",
            "odradek.cli.backup.forget",
            examples=("odradek backup forget s3://backups/old", "odradek backup forget /mnt/backups --force --yes"),
        ),
    },
)
