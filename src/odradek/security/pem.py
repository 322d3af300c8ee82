"""Finds certificates and private keys in PEM text, and restores their line breaks.

In a properties file, a backslash at the end of each line joins the lines of a PEM block. Kafka accepts that form, but OpenSSL does not.
"""

from __future__ import annotations

import binascii
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z ]+)-----(.*?)-----END \1-----", re.DOTALL)
_LINE_LENGTH: Final = 64


def certificates_in(text: str) -> str:
    """Return all certificates in `text` as PEM, or an empty string."""
    return "".join(_blocks(text, "CERTIFICATE"))


def der_certificates_in(text: str) -> list[bytes]:
    """Decode the certificates in `text`, and skip those that are not base64."""
    found = []
    for label, body in _BLOCK.findall(text):
        if label.endswith("CERTIFICATE"):
            with suppress(ValueError):
                found.append(binascii.a2b_base64(body))
    return found


def private_key_in(text: str) -> str:
    """Return the first private key in `text` as PEM, or an empty string."""
    return next(_blocks(text, "PRIVATE KEY"), "")


def _blocks(text: str, kind: str) -> Iterator[str]:
    for label, body in _BLOCK.findall(text):
        if label.endswith(kind):
            # A key in OpenSSL's traditional encryption has header lines, which must stay as they are.
            lines = body.strip() if ":" in body else _wrapped("".join(body.split()))
            yield f"-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n"


def _wrapped(text: str) -> str:
    return "\n".join(text[start : start + _LINE_LENGTH] for start in range(0, len(text), _LINE_LENGTH))
