"""`odradek quorum`: describes the KRaft quorum and changes its voters."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and change the KRaft controller quorum",
    verbs={
        "describe": Entry(
            "show the leader, the voters and the observers of the quorum, and their lag",
            "odradek.cli.quorum.describe",
            examples=("odradek quorum describe -b 127.0.0.1:9093", "odradek quorum describe -o json"),
        ),
        "add-voter": Entry(
            "add a running controller as a voter",
            "odradek.cli.quorum.add_voter",
            examples=(
                "odradek quorum add-voter 4 kafka-4:9093 --dry-run",
                "odradek quorum add-voter 4 kafka-4:9093 --yes",
            ),
            aliases=("add-controller",),
        ),
        "remove-voter": Entry(
            "remove a voter from the quorum",
            "odradek.cli.quorum.remove_voter",
            examples=("odradek quorum remove-voter 4 --dry-run", "odradek quorum remove-voter 4 --yes"),
            aliases=("remove-controller",),
        ),
    },
)
