"""Delegation tokens as SCRAM credentials (KIP-48): the user name is the token id, and the password is its HMAC in base64."""

from __future__ import annotations

import base64
import hmac
from typing import Final

from odradek.security.sasl.scram_credential import ITERATIONS_MIN, ScramCredential, credential_of, salted

ITERATIONS: Final = ITERATIONS_MIN


def token_hmac(secret_key: str, token_id: str) -> bytes:
    """Return the token's HMAC, which only the nodes can compute."""
    return hmac.digest(secret_key.encode(), token_id.encode(), "sha512")


def token_credential(mechanism: str, secret_key: str, token_id: str, salt: bytes) -> ScramCredential:
    """Derive the SCRAM credential of a token. This takes milliseconds."""
    password = base64.b64encode(token_hmac(secret_key, token_id)).decode()
    return credential_of(mechanism, salted(mechanism, password, salt, ITERATIONS), salt, ITERATIONS)
