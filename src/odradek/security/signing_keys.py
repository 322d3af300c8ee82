"""Reads an identity provider's JSON Web Key Set (JWKS, RFC 7517), and verifies the signatures of tokens with it. Requires `joserfc`.

An entry that cannot be used is skipped (RFC 7517, section 5). Rejecting the whole set would keep the keys that the provider has withdrawn.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple, final

from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import JWKRegistry, Key

from odradek.base.errors import Misuse

HEADER_SIZE_MAX: Final = 64 << 10
# A token without a key id is tried with at most this many keys, because its sender is not authenticated yet.
CANDIDATES_MAX: Final = 16
# Asymmetric algorithms only: with a shared secret, every node could issue tokens.
_KEY_TYPES: Final = {
    **dict.fromkeys(("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"), "RSA"),
    **dict.fromkeys(("ES256", "ES384", "ES512"), "EC"),
    **dict.fromkeys(("EdDSA", "Ed25519", "Ed448"), "OKP"),
}
# The members of a public key that have base64url values.
_NUMBERS: Final = {"RSA": ("n", "e"), "EC": ("x", "y"), "OKP": ("x",)}
_MALFORMED: Final = "it is not a well-formed JWT"


@final
class UnknownSigner(Misuse):
    """No key of the set has signed the token."""


class Verified(NamedTuple):
    claims: dict[str, Any]
    # The thumbprint of the key that signed the token (RFC 7638).
    signer: str


@final
class SigningKeys:
    """The usable keys of one JWKS, which may be none. `skipped` has the reason for each signing key that cannot be used. Immutable."""

    def __init__(self, document: object) -> None:
        """Raises ValueError if the parsed JSON document is not a JWKS."""
        entries = document.get("keys") if isinstance(document, dict) else None
        if not isinstance(entries, list):
            raise ValueError("the response is not a valid JWKS")
        self.keys: list[Key] = []
        self.skipped: list[str] = []
        for number, entry in enumerate(entries, 1):
            try:
                if _is_for_signatures(entry):
                    self.keys.append(_public_key(entry))
            except (JoseError, ValueError, LookupError, TypeError) as error:
                self.skipped.append(f"entry {number}: {error}")
        self.thumbprints = frozenset(key.thumbprint() for key in self.keys)

    def verify(self, token: str) -> Verified:
        """Verify a token's signature. Raises UnknownSigner, or Misuse if the token is malformed."""
        # RFC 7515 allows private header fields, and a certificate chain in `x5c` takes several kilobytes.
        registry = jws.JWSRegistry(algorithms=list(_KEY_TYPES), strict_check_header=False)
        registry.max_header_length = HEADER_SIZE_MAX
        try:
            signed = jws.extract_compact(token.encode(), registry=registry)
            header = signed.headers()
            registry.check_header(header)
        except (JoseError, ValueError, TypeError, AttributeError, KeyError, RecursionError) as error:
            raise Misuse(_MALFORMED) from error
        if header["alg"] not in _KEY_TYPES:
            raise Misuse(f"its signature algorithm is not one of {', '.join(_KEY_TYPES)}")
        for key in self._candidates(header):
            if _has_signed(key, signed, registry):
                return Verified(_claims(signed.payload), key.thumbprint())
        raise UnknownSigner("its signature does not match any key of the provider")

    def _candidates(self, header: Mapping[str, Any]) -> list[Key]:
        """The key id is optional, and need not be unique (RFC 7517, section 4.5)."""
        key_id = header.get("kid")
        keys = [key for key in self.keys if key.key_type == _KEY_TYPES[header["alg"]]]
        if key_id is not None:
            keys = [key for key in keys if key_id == (key.kid or key.thumbprint())]
        return keys[:CANDIDATES_MAX]


def _is_for_signatures(entry: object) -> bool:
    if not isinstance(entry, dict):
        raise TypeError("it is not a JSON object")
    operations = entry.get("key_ops")
    return entry.get("use") in (None, "sig") and (operations is None or "verify" in operations)


def _public_key(entry: Mapping[str, Any]) -> Key:
    """Import only the members that verification needs, so that a flaw in another one does not disable the key."""
    key_type = entry.get("kty")
    if key_type not in _NUMBERS:
        raise ValueError(f"the key type {key_type!r:.40} is not supported")
    members = {name: entry[name] for name in ("kty", "crv", "kid", "alg") if entry.get(name) is not None}
    if key_type == "OKP":
        # The curve determines the algorithm, which has two names: EdDSA, and that of the curve (RFC 9864).
        members.pop("alg", None)
    for name in _NUMBERS[key_type]:
        members[name] = _base64url(entry.get(name), name)
    return JWKRegistry.import_key(members)


def _base64url(text: object, name: str) -> str:
    """Some providers pad their numbers or use the standard alphabet. Apache Kafka accepts both."""
    if not isinstance(text, str):
        raise TypeError(f"it has no member {name}")
    number = base64.urlsafe_b64decode(text + "==")
    return base64.urlsafe_b64encode(number).decode().rstrip("=")


def _has_signed(key: Key, signed: jws.CompactSignature, registry: jws.JWSRegistry) -> bool:
    try:
        return jws.validate_compact(signed, key, registry=registry)
    except JoseError, ValueError, TypeError:
        return False


def _claims(payload: bytes) -> dict[str, Any]:
    try:
        claims = json.loads(payload)
    except (ValueError, RecursionError) as error:
        raise Misuse(_MALFORMED) from error
    if not isinstance(claims, dict):
        raise Misuse(_MALFORMED)
    return claims
