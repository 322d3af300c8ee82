"""`odradek acl`: lists, creates, deletes and tests ACLs."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "manage and test access control lists (ACLs)",
    verbs={
        "list": Entry(
            "list ACLs",
            "odradek.cli.acl.list",
            examples=("odradek acl list --user alice", "odradek acl list orders -o json"),
        ),
        "create": Entry(
            "create ACLs that allow or deny operations",
            "odradek.cli.acl.create",
            examples=(
                "odradek acl create --user alice --read 'orders*' --read group:readers --dry-run",
                "odradek acl create --user bob --all payroll --deny --yes",
            ),
        ),
        "delete": Entry(
            "delete ACLs",
            "odradek.cli.acl.delete",
            examples=("odradek acl delete --user alice --dry-run", "odradek acl delete --user bob --all payroll --deny --yes"),
        ),
        "test": Entry(
            "test whether an operation is allowed, and by which ACL",
            "odradek.cli.acl.test",
            examples=("odradek acl test --user alice --read orders", "odradek acl test --user bob --write payroll --host 10.0.0.7"),
        ),
    },
)
