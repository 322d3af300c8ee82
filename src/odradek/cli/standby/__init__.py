"""`odradek standby`: shows, promotes and rejoins a standby cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show, promote and rejoin a standby cluster",
    verbs={
        "status": Entry(
            "show the cluster's role, and the age of its consistent point",
            "odradek.cli.standby.status",
            examples=("odradek standby status", "odradek standby status --context west -o json"),
        ),
        "promote": Entry(
            "make a standby the primary, as a planned switch or after a disaster",
            "odradek.cli.standby.promote",
            examples=("odradek standby promote --context west --yes", "odradek standby promote --context west --force --dry-run"),
        ),
        "rejoin": Entry(
            "make the old primary a standby, and save its divergent records",
            "odradek.cli.standby.rejoin",
            examples=("odradek standby rejoin west --context east --yes", "odradek standby rejoin west --context east --dry-run"),
        ),
        "remove": Entry(
            "make a primary forget a standby that will not return",
            "odradek.cli.standby.remove",
            examples=(
                "odradek standby remove MkU3OEVBNTcwNTJENDM2Qg --yes",
                "odradek standby remove MkU3OEVBNTcwNTJENDM2Qg --context east --dry-run",
            ),
        ),
        "saved": Entry(
            "list the divergent records that a rejoin or a promotion has saved",
            "odradek.cli.standby.saved",
            examples=("odradek standby saved", "odradek standby saved --context east -o json"),
        ),
    },
)
