"""`odradek schema`: manage, compare and check the schemas of a registry."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "manage, compare and check the schemas of a registry",
    examples=("odradek schema list", "odradek schema diff order.avsc --subject orders-value --version 1"),
    verbs={
        "list": Entry(
            "list subjects with their latest versions",
            "odradek.cli.schema.list_subjects",
            examples=("odradek schema list", "odradek schema list orders -o json"),
        ),
        "show": Entry(
            "print a schema by subject or by id",
            "odradek.cli.schema.show",
            examples=("odradek schema show orders-value --version 1", "odradek schema show --id 7 -o json"),
        ),
        "register": Entry(
            "register a schema file under a subject",
            "odradek.cli.schema.register",
            examples=(
                "odradek schema register order.avsc --subject orders-value",
                "odradek schema register order.proto --subject orders-value --normalize",
            ),
        ),
        "delete": Entry(
            "delete a subject or one of its versions",
            "odradek.cli.schema.delete",
            examples=("odradek schema delete orders-value --version 2", "odradek schema delete orders-value --permanent --yes"),
        ),
        "compatibility": Entry(
            "show or change the compatibility level of a subject",
            "odradek.cli.schema.compatibility",
            examples=("odradek schema compatibility orders-value", "odradek schema compatibility orders-value --level FULL"),
        ),
        "diff": Entry(
            "show the changes between two schemas, and whether they are compatible",
            "odradek.cli.schema.diff",
            examples=("odradek schema diff old.avsc new.avsc", "odradek schema diff order.avsc --subject orders-value --version 1"),
        ),
        "check": Entry(
            "check whether a registry would accept a schema, and if not, why",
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
            "sync a registry from a folder with one file per subject, or export that folder",
            "odradek.cli.schema.sync",
            examples=("odradek schema sync schemas --dry-run --report plan.md", "odradek schema sync schemas --export"),
        ),
        "export": Entry(
            "write all schemas of a registry into a file, with their ids",
            "odradek.cli.schema.export",
            examples=("odradek schema export schemas.json", "odradek schema export backup.log --form karapace"),
        ),
        "import": Entry(
            "import schemas with their ids from Confluent's registry, Karapace, Apicurio or Glue",
            "odradek.cli.schema.import_schemas",
            examples=("odradek schema import schemas.json --dry-run", "odradek schema import apicurio.zip --yes"),
        ),
        "lint": Entry(
            "find schema choices that make later changes difficult",
            "odradek.cli.schema.lint",
            examples=("odradek schema lint order.avsc", "odradek schema lint order.avsc customer.json --allow NO_DOC -o json"),
        ),
        "hash-password": Entry(
            "hash a password for the users file of the registry or the Connect worker",
            "odradek.cli.schema.hash_password",
            examples=("odradek schema hash-password ada", "odradek schema hash-password ada --password-file ada.txt"),
        ),
    },
)
