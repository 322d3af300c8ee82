"""`odradek quorum`: describes the KRaft quorum and changes its voters."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and change who keeps the cluster's metadata",
    verbs={
        "describe": Entry(
            "show the leader, the voters and the observers of the quorum, and their lag",
            "odradek.cli.quorum.describe",
            examples=("odradek quorum describe -b 127.0.0.1:9093", "odradek quorum describe -o json"),
        ),
        "add-voter": Entry(
            "give a running controller a vote",
            "odradek.cli.quorum.add_voter",
            examples=(
                "odradek quorum add-voter 4 kafka-4:9093 --dry-run",
                "odradek quorum add-voter 4 kafka-4:9093 --yes",
            ),
            aliases=("add-controller",),
        ),
        "remove-voter": Entry(
            "take the vote of a controller away",
            "odradek.cli.quorum.remove_voter",
            examples=("odradek quorum remove-voter 4 --dry-run", "odradek quorum remove-voter 4 --yes"),
            aliases=("remove-controller",),
        ),
    },
)
