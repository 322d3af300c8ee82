"""Checks the password of a PLAIN client against its user's SCRAM credentials, for clients that cannot use SCRAM.

Here the server has to compute the deliberately slow hash, so that runs in the background and the login is postponed meanwhile. An unknown
user costs a hash too, so that timing does not reveal which users exist. A result counts only while the credential is unchanged.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Final, final

from odradek.base.cache_eviction import make_room
from odradek.security.sasl.exchange import OutdatedCheck
from odradek.security.sasl.scram_credential import DIGEST_BY_MECHANISM, ITERATIONS_MIN, ScramCredential, credential_of, salted

# Further logins wait for a free slot, until their authentication times out.
PENDING_MAX: Final = 256
# Verified passwords are remembered as keyed digests, so that reconnecting needs no slow hash. A full cache is cleared.
VERIFIED_MAX: Final = 10_000
_DECOY: Final = ScramCredential(bytes(24), b"", b"", ITERATIONS_MIN)

# A user's credential for each SCRAM mechanism. The two can have different passwords.
_Credentials = dict[str, ScramCredential]
# Returns whether the password is right, or None while that is not known yet.
PasswordCheck = Callable[[], bool | None]


@final
class StoredPasswords:
    """`find` looks up a credential by mechanism and user. `cache_key` must be random."""

    def __init__(self, find: Callable[[str, str], ScramCredential | None], pool: Executor, cache_key: bytes) -> None:
        self._find = find
        self._pool = pool
        self._cache_key = cache_key
        self._pending: list[Future[bool]] = []
        self._verified: dict[bytes, _Credentials] = {}

    def check(self, user: str, password: str) -> PasswordCheck:
        """Return a function to poll for the result."""
        digest = hmac.digest(self._cache_key, f"{user}\0{password}".encode(), "sha256")
        hashing: Future[bool] | None = None
        hashed_for: _Credentials = {}

        def poll() -> bool | None:
            nonlocal hashing, hashed_for
            credentials = self._credentials_of(user)
            if self._verified.get(digest) == credentials:
                return True
            if hashing is None or hashed_for != credentials:
                hashing, hashed_for = self._submit(password, credentials), credentials
            if hashing is None or not hashing.done():
                return None
            if hashing.result():
                self._remember(digest, credentials)
            return hashing.result()

        return poll

    def outdated_check(self, user: str) -> OutdatedCheck:
        """Return a check that reports any later change of the user's credentials."""
        credentials = self._credentials_of(user)
        return lambda now_ms: self._credentials_of(user) != credentials

    def _credentials_of(self, user: str) -> _Credentials:
        return {mechanism: self._find(mechanism, user) or _DECOY for mechanism in DIGEST_BY_MECHANISM}

    def _submit(self, password: str, credentials: _Credentials) -> Future[bool] | None:
        # The pool works in order.
        while self._pending and self._pending[0].done():
            del self._pending[0]
        if len(self._pending) >= PENDING_MAX:
            return None
        self._pending.append(self._pool.submit(_matches, password, credentials))
        return self._pending[-1]

    def _remember(self, digest: bytes, credentials: _Credentials) -> None:
        make_room(self._verified, VERIFIED_MAX)
        self._verified[digest] = credentials


def _matches(password: str, credentials: _Credentials) -> bool:
    for mechanism, stored in credentials.items():
        salted_password = salted(mechanism, password, stored.salt, stored.iterations)
        derived = credential_of(mechanism, salted_password, stored.salt, stored.iterations)
        if hmac.compare_digest(derived.stored_key, stored.stored_key):
            return True
    return False
