"""`odradek group`: show groups, reset and delete their offsets."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show groups, reset and delete their offsets",
    verbs={
        "list": Entry(
            "list the groups of the cluster, with --lag also their lag",
            "odradek.cli.group.list",
            examples=("odradek group list --lag", "odradek group list --state Empty -o json"),
        ),
        "describe": Entry(
            "show the state of groups, and their lag in each partition",
            "odradek.cli.group.describe",
            examples=("odradek group describe readers", "odradek group describe --all-groups -o json"),
        ),
        "members": Entry(
            "show the members of groups and their assignments",
            "odradek.cli.group.members",
            examples=("odradek group members readers", "odradek group members --all-groups -o json"),
        ),
        "reset-offsets": Entry(
            "reset the committed offsets of groups without members",
            "odradek.cli.group.reset_offsets",
            examples=(
                "odradek group reset-offsets readers --topic orders --to-earliest --dry-run",
                "odradek group reset-offsets readers --all-topics --by-duration 2h --yes",
            ),
        ),
        "delete": Entry(
            "delete groups without members, with their committed offsets",
            "odradek.cli.group.delete",
            examples=("odradek group delete readers --dry-run", "odradek group delete readers --yes"),
        ),
        "delete-offsets": Entry(
            "delete a group's committed offsets of some topics",
            "odradek.cli.group.delete_offsets",
            examples=(
                "odradek group delete-offsets readers --topic orders:0 --dry-run",
                "odradek group delete-offsets readers --topic orders --yes",
            ),
        ),
    },
)
