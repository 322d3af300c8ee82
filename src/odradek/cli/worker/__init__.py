"""`odradek worker`: runs programs that have a `Worker`."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "run a Python handler for each record of a topic",
    verbs={
        "run": Entry(
            "run a worker until stopped",
            "odradek.cli.worker.run",
            examples=("odradek worker run billing.py --listen 8091", "odradek worker run billing.py --until-caught-up"),
        ),
    },
)
