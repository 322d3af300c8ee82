"""`odradek schema`: compare schemas, and check them before a registry gets them."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "compare schemas, and check them before a registry gets them",
    verbs={
        "diff": Entry(
            "show what has changed between two schemas, and whether readers and writers go on",
            "odradek.cli.schema.diff",
            examples=("odradek schema diff old.avsc new.avsc", "odradek schema diff order.avsc --subject orders-value --version 1"),
        ),
        "check": Entry(
            "ask a registry whether it would take a schema, and if not, why",
            "odradek.cli.schema.check",
            examples=(
                "odradek schema check order.avsc --subject orders-value",
                "odradek schema check order.avsc --subject orders-value --registry http://127.0.0.1:8081 --junit report.xml",
            ),
        ),
        "breaks": Entry(
            "find out which consumer groups a new schema breaks",
            "odradek.cli.schema.breaks",
            examples=(
                "odradek schema breaks order.avsc --subject orders-value",
                "odradek schema breaks order.avsc --subject orders-value -b 127.0.0.1:9092 -o json",
            ),
        ),
        "sync": Entry(
            "have a registry follow a folder with a file for each subject, or write that folder",
            "odradek.cli.schema.sync",
            examples=("odradek schema sync schemas --dry-run --report plan.md", "odradek schema sync schemas --export"),
        ),
        "export": Entry(
            "write all schemas of a registry into a file, with their ids",
            "odradek.cli.schema.export",
            examples=("odradek schema export schemas.json", "odradek schema export backup.log --form karapace"),
        ),
        "import": Entry(
            "give a registry the schemas of another one, with their ids: Confluent's, Karapace, Apicurio or Glue",
            "odradek.cli.schema.import_schemas",
            examples=("odradek schema import schemas.json --dry-run", "odradek schema import apicurio.zip --yes"),
        ),
        "lint": Entry(
            "find what is allowed in a schema and will hurt later",
            "odradek.cli.schema.lint",
            examples=("odradek schema lint order.avsc", "odradek schema lint order.avsc customer.json --allow NO_DOC -o json"),
        ),
    },
)
