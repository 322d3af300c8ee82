"""`odradek doctor`: diagnoses why a client cannot use a cluster."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "diagnose why a client cannot work with a cluster",
    "odradek.cli.doctor.run",
    examples=("odradek doctor -b kafka:9092", "odradek doctor -b 127.0.0.1:9092 --timeout 2s -o json"),
)
