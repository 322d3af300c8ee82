"""`odradek acl`: lists, creates, deletes and tests ACLs."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "say who may do what, and why",
    verbs={
        "list": Entry(
            "list who may do what, in plain sentences",
            "odradek.cli.acl.list",
            examples=("odradek acl list --user alice", "odradek acl list orders -o json"),
        ),
        "create": Entry(
            "let somebody do something, or forbid it",
            "odradek.cli.acl.create",
            examples=(
                "odradek acl create --user alice --read 'orders*' --read group:readers --dry-run",
                "odradek acl create --user bob --all payroll --deny --yes",
            ),
        ),
        "delete": Entry(
            "take back what was allowed or forbidden",
            "odradek.cli.acl.delete",
            examples=("odradek acl delete --user alice --dry-run", "odradek acl delete --user bob --all payroll --deny --yes"),
        ),
        "test": Entry(
            "ask whether somebody may do something, and by which entry",
            "odradek.cli.acl.test",
            examples=("odradek acl test --user alice --read orders", "odradek acl test --user bob --write payroll --host 10.0.0.7"),
        ),
    },
)
