"""Signs and verifies internal requests between workers, with a session key that the leader rotates (KIP-507)."""

from __future__ import annotations

import hmac
import secrets
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Final

from odradek.connect.core.configs import SessionKey
from odradek.web.refusal import HttpRefusal

ALGORITHM: Final = "HmacSHA256"
ALGORITHM_HEADER: Final = "X-Connect-Request-Signature-Algorithm"
SIGNATURE_HEADER: Final = "X-Connect-Authorization"
KEY_MS: Final = 3_600_000
_KEY_BYTES: Final = 32


def new_key(now_ms: int) -> SessionKey:
    return SessionKey(secrets.token_bytes(_KEY_BYTES), ALGORITHM, now_ms)


def is_due(key: SessionKey | None, now_ms: int) -> bool:
    """Whether the leader must write a new session key."""
    return key is None or now_ms - key.created_ms >= KEY_MS


def signed(key: SessionKey, body: bytes) -> dict[str, str]:
    """Return the signature headers for a request body."""
    return {ALGORITHM_HEADER: ALGORITHM, SIGNATURE_HEADER: b64encode(_signature(key, body)).decode()}


def check(key: SessionKey | None, headers: Mapping[str, str], body: bytes) -> None:
    """Raises HttpRefusal unless a worker of this cluster signed the request."""
    algorithm, signature = headers.get(ALGORITHM_HEADER), headers.get(SIGNATURE_HEADER)
    if algorithm != ALGORITHM or signature is None:
        raise HttpRefusal(
            400,
            f"Internal request missing required signature: {ALGORITHM_HEADER} ({ALGORITHM}) and {SIGNATURE_HEADER}, as workers send them",
        )
    if key is None:
        raise HttpRefusal(503, "This worker is still starting up and has not been able to read a session key from the config topic yet")
    try:
        given = b64decode(signature, validate=True)
    except ValueError:
        given = b""
    if not hmac.compare_digest(given, _signature(key, body)):
        raise HttpRefusal(403, "Internal request contained an invalid signature.")


def _signature(key: SessionKey, body: bytes) -> bytes:
    return hmac.digest(key.key, body, "sha256")
