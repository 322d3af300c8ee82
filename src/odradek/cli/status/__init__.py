"""`odradek status`: shows whether the cluster, its services and its pipelines are healthy."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show whether the cluster, its services and its pipelines are well",
    "odradek.cli.status.run",
    examples=("odradek status", "odradek status --timeout 10s -o json"),
)
