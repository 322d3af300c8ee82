"""SCRAM credentials for the delegation tokens in the current metadata image (KIP-48)."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping
from typing import Final, final

from odradek.config.broker.table import DELEGATION_TOKEN_SECRET_KEY
from odradek.config.settings import Settings
from odradek.metadata.delegation_tokens import DelegationToken
from odradek.security.sasl.scram import TokenCredential
from odradek.security.sasl.scram_credential import ScramCredential
from odradek.security.sasl.tokens import token_credential

# Deriving a credential takes milliseconds, so credentials are cached. A full cache is cleared.
CREDENTIALS_MAX: Final = 10_000
SALT_SIZE: Final = 24


@final
class KnownTokens:
    """`tokens_now` returns the current tokens by id."""

    __slots__ = ("_credentials", "_secret_key", "_tokens_now")

    def __init__(self, settings: Settings, tokens_now: Callable[[], Mapping[str, DelegationToken]]) -> None:
        self._secret_key = settings[DELEGATION_TOKEN_SECRET_KEY]
        self._tokens_now = tokens_now
        self._credentials: dict[tuple[str, str], ScramCredential] = {}

    def find(self, mechanism: str, token_id: str) -> TokenCredential | None:
        """Return the token's credential for `mechanism`, or None if the token does not exist."""
        token = self._tokens_now().get(token_id)
        if token is None or self._secret_key is None:
            return None
        key = (mechanism, token_id)
        credential = self._credentials.get(key)
        if credential is None:
            if len(self._credentials) >= CREDENTIALS_MAX:
                self._credentials.clear()
            credential = self._credentials[key] = token_credential(mechanism, self._secret_key, token_id, secrets.token_bytes(SALT_SIZE))
        return TokenCredential(credential=credential, owner=token.owner.partition(":")[2], expires_ms=token.expiration_timestamp_ms)
