"""`odradek certificate`: creates TLS certificates and shows when they expire."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "make certificates, and see when they expire",
    verbs={
        "create": Entry(
            "make a certificate, and an authority with the first one; prints the settings",
            "odradek.cli.certificate.create",
            examples=(
                "odradek certificate create node1 --host node1.example,10.0.0.7",
                "odradek certificate create alice > client.properties",
            ),
        ),
        "show": Entry(
            "show whom certificates are for, and when they expire",
            "odradek.cli.certificate.show",
            examples=("odradek certificate show certificates/alice.pem", "odradek certificate show certificates/alice.pem -o json"),
        ),
    },
)
