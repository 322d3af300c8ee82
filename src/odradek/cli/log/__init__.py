"""`odradek log`: inspects the files of a partition."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show the files of a partition",
    verbs={
        "dump": Entry(
            "print segments, indexes, snapshots and checkpoints",
            "odradek.cli.log.dump",
            examples=("odradek log dump data/orders-0 --records", "odradek log dump data/__cluster_metadata-0/*.checkpoint"),
        ),
    },
)
