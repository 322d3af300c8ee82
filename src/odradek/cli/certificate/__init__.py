"""`odradek certificate`: creates TLS certificates and shows when they expire."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "create TLS certificates and check their expiry",
    verbs={
        "create": Entry(
            "create a certificate, and a CA on first use; prints the settings",
            "odradek.cli.certificate.create",
            examples=(
                "odradek certificate create node1 --host node1.example,10.0.0.7",
                "odradek certificate create alice > client.properties",
            ),
        ),
        "show": Entry(
            "show the subjects and expiry dates of certificates",
            "odradek.cli.certificate.show",
            examples=("odradek certificate show certificates/alice.pem", "odradek certificate show certificates/alice.pem -o json"),
        ),
    },
)
