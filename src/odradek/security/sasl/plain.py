"""The server side of PLAIN (RFC 4616, `PlainSaslServer`): checks a clear-text password against the listener's JAAS entry."""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from typing import Final, final

from odradek.security.sasl.exchange import Accepted, Rejected, Step

USER_PREFIX: Final = "user_"
_PARTS: Final = 3


def passwords_of(options: Mapping[str, str]) -> dict[str, str]:
    """Return the passwords by user from login module options such as `user_anna="secret"`."""
    return {name.removeprefix(USER_PREFIX): password for name, password in options.items() if name.startswith(USER_PREFIX)}


@final
class PlainExchange:
    """One authentication, which takes a single message."""

    __slots__ = ("_password_by_user",)

    def __init__(self, password_by_user: Mapping[str, str]) -> None:
        self._password_by_user = password_by_user

    def step(self, message: bytes, now_ms: int) -> Step:
        parts = message.decode("utf-8", "replace").split("\0")
        if len(parts) != _PARTS:
            return Rejected(reason=f"Invalid SASL/PLAIN response: expected {_PARTS} tokens, got {len(parts)}")
        acting_for, user, password = parts
        if not user:
            return Rejected(reason="Authentication failed: username not specified")
        if not password:
            return Rejected(reason="Authentication failed: password not specified", user=user)
        expected = self._password_by_user.get(user)
        # Compare for unknown users too, so that timing does not reveal which users exist.
        is_right = hmac.compare_digest((expected or "").encode(), password.encode())
        if expected is None or not is_right:
            return Rejected(reason="Authentication failed: Invalid username or password", user=user)
        if acting_for not in ("", user):
            return Rejected(reason="Authentication failed: Client requested an authorization id that is different from username", user=user)
        return Accepted(user=user)
