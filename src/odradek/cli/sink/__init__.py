"""`odradek sink`: checks and repairs the copies that CREATE SINK keeps in other systems."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "compare and repair the copies that CREATE SINK keeps",
    verbs={
        "compare": Entry(
            "list the rows in which a sink's target differs from its relation",
            "odradek.cli.sink.compare",
            examples=("odradek sink compare search", "odradek sink compare warehouse public.orders -o json"),
        ),
        "repair": Entry(
            "make a sink's target equal to its relation, without emptying it",
            "odradek.cli.sink.repair",
            examples=("odradek sink repair search", "odradek sink repair warehouse public.orders --yes"),
        ),
    },
)
