"""`odradek feature`: shows and changes the cluster's finalized feature levels."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and change the feature levels of a cluster",
    verbs={
        "list": Entry(
            "list the features of the cluster, with their levels",
            "odradek.cli.feature.list",
            examples=("odradek feature list -b 127.0.0.1:9093", "odradek feature list -o json"),
        ),
        "set": Entry(
            "change feature levels, for example after an upgrade",
            "odradek.cli.feature.set",
            examples=("odradek feature set kraft.version=1 --dry-run", "odradek feature set metadata.version=33 share.version=2 --yes"),
        ),
    },
)
