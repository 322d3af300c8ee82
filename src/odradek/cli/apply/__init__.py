"""`odradek apply` and `odradek export`: a cluster's definitions as a folder of files."""

from typing import Final

from odradek.cli.entry import Entry

APPLY: Final = Entry(
    "make a cluster match a folder of YAML, schema and SQL files",
    "odradek.cli.apply.run",
    examples=("odradek apply platform", "odradek apply platform --var replicas=3 --prune --check"),
)
EXPORT: Final = Entry(
    "write a cluster's definitions to a folder for `apply`",
    "odradek.cli.apply.export",
    examples=("odradek export platform", "odradek export platform -b kafka:9092 --connect none"),
)
