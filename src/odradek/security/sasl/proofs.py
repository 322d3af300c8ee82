"""The client side of PLAIN (RFC 4616) and SCRAM (RFC 5802), used by clients and between nodes."""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets
from collections.abc import Generator
from typing import Final

from odradek.base.errors import ProtocolViolation
from odradek.security.sasl.scram import TOKEN_EXTENSION
from odradek.security.sasl.scram_credential import DIGEST_BY_MECHANISM

# The minimum is from RFC 5802. The maximum is far above any real configuration, and bounds the work that a server can demand.
ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 10_000_000

# Yields the messages to send and receives the replies. It returns when authentication is complete.
Dialogue = Generator[bytes, bytes]


def plain(username: str, password: str) -> Dialogue:
    """Send the user name and password in clear text. Use this only over TLS or loopback."""
    yield b"\0" + username.encode() + b"\0" + password.encode()


def scram(mechanism: str, username: str, password: str, nonce: str | None = None, *, is_token: bool = False) -> Dialogue:
    """Authenticate both sides without sending the password. `is_token` marks the credentials as a delegation token.

    Raises:
        ProtocolViolation: the server does not know the password, or violates the protocol.
    """
    digest = DIGEST_BY_MECHANISM[mechanism]
    nonce = nonce or secrets.token_urlsafe(24)
    first = f"n={username.replace('=', '=3D').replace(',', '=2C')},r={nonce}{',' + TOKEN_EXTENSION if is_token else ''}"
    challenge = (yield f"n,,{first}".encode()).decode()
    fields = dict(part.split("=", 1) for part in challenge.split(",") if "=" in part)
    if "e" in fields:
        raise ProtocolViolation(f"the broker rejected {username}: {fields['e']}")
    iterations = int(fields.get("i", 0))
    if not fields.get("r", "").startswith(nonce) or not ITERATIONS_MIN <= iterations <= ITERATIONS_MAX:
        raise ProtocolViolation(f"the broker's challenge for {mechanism} is invalid")
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(fields["s"]), iterations)
    client_key = hmac.digest(salted, b"Client Key", digest)
    last = f"c=biws,r={fields['r']}"
    signed = ",".join((first, challenge, last)).encode()
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
    proof = bytes(left ^ right for left, right in zip(client_key, signature, strict=True))
    final = (yield f"{last},p={base64.b64encode(proof).decode()}".encode()).decode()
    expected = hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)
    if not hmac.compare_digest(final.encode(), b"v=" + base64.b64encode(expected)):
        raise ProtocolViolation(f"the broker failed to prove that it knows the password of {username}: {final}")
