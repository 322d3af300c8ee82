"""`odradek user`: manages SCRAM users and their passwords."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "manage SCRAM users and their passwords",
    verbs={
        "list": Entry(
            "list SCRAM users",
            "odradek.cli.user.list",
            examples=("odradek user list", "odradek user list alice -o json"),
        ),
        "create": Entry(
            "create a SCRAM user",
            "odradek.cli.user.create",
            examples=(
                "odradek user create alice --password-file secret.txt",
                "odradek user create bob --mechanism SCRAM-SHA-512 --dry-run",
            ),
        ),
        "password": Entry(
            "change a user's password",
            "odradek.cli.user.password",
            examples=(
                "odradek user password alice --dry-run",
                "odradek user password alice --password-stdin --yes < secret.txt",
            ),
        ),
        "delete": Entry(
            "delete a user's SCRAM credentials",
            "odradek.cli.user.delete",
            examples=("odradek user delete alice --dry-run", "odradek user delete alice --yes"),
        ),
        "revoke": Entry(
            "delete a user with its ACLs and delegation tokens",
            "odradek.cli.user.revoke",
            examples=("odradek user revoke alice --dry-run", "odradek user revoke alice --yes"),
        ),
    },
)
