"""Derives the SCRAM credentials (RFC 5802) that a server stores for passwords and delegation tokens."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Mapping
from typing import Final, final

from odradek.base.quick_dataclass import dataclass

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16_384
# Keyed by the mechanism numbers in the metadata log.
MECHANISM_BY_NUMBER: Final[Mapping[int, str]] = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
NUMBER_BY_MECHANISM: Final[Mapping[str, int]] = {name: number for number, name in MECHANISM_BY_NUMBER.items()}
DIGEST_BY_MECHANISM: Final[Mapping[str, str]] = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


@final
@dataclass(frozen=True, slots=True)
class ScramCredential:
    """The values that verify a password without revealing it."""

    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int


def credential_of(mechanism: str, salted_password: bytes, salt: bytes, iterations: int) -> ScramCredential:
    """Derive the stored credential. `salted_password` is `Hi(password, salt, iterations)`."""
    digest = DIGEST_BY_MECHANISM[mechanism]
    client_key = hmac.digest(salted_password, b"Client Key", digest)
    return ScramCredential(salt, hashlib.new(digest, client_key).digest(), hmac.digest(salted_password, b"Server Key", digest), iterations)


def salted(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    """Compute `Hi(password, salt, iterations)`, which deliberately takes milliseconds."""
    return hashlib.pbkdf2_hmac(DIGEST_BY_MECHANISM[mechanism], password.encode(), salt, iterations)
