"""The server side of PLAIN (RFC 4616, `PlainSaslServer`): checks a clear-text password against the JAAS entry and further sources."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping
from typing import Final, final

from odradek.security.sasl.exchange import Accepted, OutdatedCheck, Postponed, Rejected, Step
from odradek.security.sasl.stored_passwords import PasswordCheck, StoredPasswords

USER_PREFIX: Final = "user_"
_PARTS: Final = 3

# Takes a user and a password. If they match, it returns a function that reports whether the password has since been revoked.
VerifyRevocable = Callable[[str, str], Callable[[], bool] | None]


def passwords_of(options: Mapping[str, str]) -> dict[str, str]:
    """Return the passwords by user from login module options such as `user_anna="secret"`."""
    return {name.removeprefix(USER_PREFIX): password for name, password in options.items() if name.startswith(USER_PREFIX)}


@final
class PlainExchange:
    """One authentication, which takes a single message. `passwords_now` returns the JAAS entry's passwords after a dynamic change."""

    __slots__ = ("_check", "_password_by_user", "_passwords_now", "_stored", "_verify_revocable")

    def __init__(
        self,
        password_by_user: Mapping[str, str],
        stored: StoredPasswords | None = None,
        verify_revocable: VerifyRevocable | None = None,
        passwords_now: Callable[[], Mapping[str, str]] | None = None,
    ) -> None:
        self._passwords_now = passwords_now
        self._password_by_user = password_by_user
        self._stored = stored
        self._verify_revocable = verify_revocable
        # The postponed message, and the check of its password.
        self._check: tuple[bytes, PasswordCheck] | None = None

    def step(self, message: bytes, now_ms: int) -> Step:
        parts = message.decode("utf-8", "replace").split("\0")
        if len(parts) != _PARTS:
            return Rejected(reason=f"Invalid SASL/PLAIN response: expected {_PARTS} tokens, got {len(parts)}")
        acting_for, user, password = parts
        if not user:
            return Rejected(reason="Authentication failed: username not specified")
        if not password:
            return Rejected(reason="Authentication failed: password not specified", user=user)
        # Compare for unknown users too, so that timing does not reveal which users exist.
        is_right: bool | None = hmac.compare_digest(self._password_by_user.get(user, "").encode(), password.encode())
        is_revoked = None
        is_outdated = self._outdated_check(user) if is_right else None
        if not is_right and self._verify_revocable is not None:
            is_revoked = self._verify_revocable(user, password)
            is_right = is_revoked is not None
        if not is_right and self._stored is not None:
            if self._check is None or self._check[0] != message:
                self._check = message, self._stored.check(user, password)
            is_right = self._check[1]()
            is_outdated = self._stored.outdated_check(user)
        if is_right is None:
            return Postponed()
        self._check = None
        if not is_right:
            return Rejected(reason="Authentication failed: Invalid username or password", user=user)
        if acting_for not in ("", user):
            return Rejected(reason="Authentication failed: Client requested an authorization id that is different from username", user=user)
        return Accepted(user=user, is_revoked=is_revoked, is_outdated=is_outdated)

    def _outdated_check(self, user: str) -> OutdatedCheck | None:
        passwords_now = self._passwords_now
        if passwords_now is None:
            return None
        password = self._password_by_user[user]
        return lambda now_ms: passwords_now().get(user) != password
