"""`odradek dlq`: reviews the dead letter queues (DLQs) of workers, connectors, Streams applications and share groups."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "review, retry and discard dead letters",
    verbs={
        "list": Entry(
            "list dead letter queues (DLQs) and count their open records",
            "odradek.cli.dlq.list",
            examples=("odradek dlq list", "odradek dlq list billing.dlq -o json"),
        ),
        "errors": Entry(
            "count the open records by error",
            "odradek.cli.dlq.errors",
            examples=("odradek dlq errors billing.dlq", "odradek dlq errors billing.dlq --from 2h -o json"),
        ),
        "show": Entry(
            "show the open records, each with its error",
            "odradek.cli.dlq.show",
            examples=("odradek dlq show billing.dlq --error KeyError", "odradek dlq show billing.dlq 0:5 -o json"),
        ),
        "retry": Entry(
            "send records to their worker, share group or connector again",
            "odradek.cli.dlq.retry",
            examples=("odradek dlq retry billing.dlq --all --dry-run", "odradek dlq retry billing.dlq --error KeyError --yes"),
        ),
        "discard": Entry(
            "resolve records without processing them",
            "odradek.cli.dlq.discard",
            examples=("odradek dlq discard billing.dlq --origin orders --dry-run", "odradek dlq discard billing.dlq 0:5 0:7-9 --yes"),
        ),
        "purge": Entry(
            "delete the resolved records from disk",
            "odradek.cli.dlq.purge",
            examples=("odradek dlq purge billing.dlq --dry-run", "odradek dlq purge billing.dlq --yes"),
        ),
    },
)
