"""`odradek quota`: manages the quotas of users, client ids and IP addresses."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "manage quotas of users, clients and IP addresses",
    verbs={
        "list": Entry(
            "list quotas",
            "odradek.cli.quota.list",
            examples=("odradek quota list --user alice", "odradek quota list -o json"),
        ),
        "set": Entry(
            "set quotas",
            "odradek.cli.quota.set",
            examples=(
                "odradek quota set --user alice --client-id reporting --fetch 10MB --yes",
                "odradek quota set --user '*' --request-percentage 50 --dry-run",
            ),
        ),
        "remove": Entry(
            "remove quotas",
            "odradek.cli.quota.remove",
            examples=("odradek quota remove --user alice --fetch --dry-run", "odradek quota remove --ip 10.0.0.7 --yes"),
        ),
    },
)
