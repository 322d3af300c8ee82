"""`odradek config`: shows and changes the configuration of topics, brokers and other resources."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show and change settings of topics, brokers and others",
    verbs={
        "describe": Entry(
            "show the configuration overrides of a resource; with --all, every setting",
            "odradek.cli.config.describe",
            examples=("odradek config describe topic orders", "odradek config describe broker --all -o json"),
        ),
        "alter": Entry(
            "set or unset settings of resources",
            "odradek.cli.config.alter",
            examples=(
                "odradek config alter topic orders --set retention.ms=86400000 --dry-run",
                "odradek config alter group readers --set consumer.session.timeout.ms=50000 --yes",
            ),
        ),
    },
)
