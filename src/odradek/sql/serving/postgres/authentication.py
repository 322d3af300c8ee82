"""Authenticates a client as the HTTP API does. With Kafka's ACLs, the password can also be an OAuth token.

A `sha256` entry of a users file is PBKDF2, which is also SCRAM's salted password, so it can verify SCRAM-SHA-256. The other algorithms can
only verify the password itself, which a client may send only over TLS or loopback. The method never depends on the user name, so it
does not reveal which users exist.
"""

from __future__ import annotations

import base64
import hmac
import re
import secrets
from collections.abc import Awaitable, Callable
from typing import Final, final

from odradek.security.client_identity import ANONYMOUS
from odradek.security.sasl.exchange import Accepted, Challenge
from odradek.security.sasl.scram import ScramExchange
from odradek.security.sasl.scram_credential import ScramCredential, credential_of
from odradek.sql.serving.postgres.wire.messages import (
    INSUFFICIENT_PRIVILEGE,
    INVALID_PASSWORD,
    SYSTEM_ERROR,
    Body,
    PostgresError,
    authentication,
    string,
    violation,
)
from odradek.web.access.access import Access, basic_authorization, unauthorized
from odradek.web.access.caller import Caller, Need
from odradek.web.access.file_access import FileAccess
from odradek.web.login import PBKDF2_ROUNDS, UserFile
from odradek.web.refusal import HttpRefusal

_MECHANISM: Final = "SCRAM-SHA-256"
_JWT: Final = re.compile(r"ey[\w-]+\.[\w-]+\.[\w-]*")
# This user name marks a token that is not a JWT.
_TOKEN_USER: Final = "oauth"
_CLEARTEXT: Final = 3
_SASL: Final = 10
_SASL_CONTINUE: Final = 11
_SASL_FINAL: Final = 12

# Sends a request, and returns the body of the client's password message.
Challenger = Callable[[bytes], Awaitable[bytes]]


@final
class Authenticator:
    def __init__(self, access: Access) -> None:
        self._access = access
        self._secret = secrets.token_bytes(32)

    async def authenticate(self, user: str, host: str, challenge: Challenger, *, is_private: bool) -> tuple[bytes, Caller]:
        """Return the exchange's last message and the caller. `is_private` means that the connection is TLS or loopback.

        Raises:
            PostgresError: the password is wrong, or the user has no permission.
        """
        try:
            last, caller = await self._exchange(user, host, challenge, is_private=is_private)
        except HttpRefusal as refusal:
            if refusal.status != 401:
                raise PostgresError(SYSTEM_ERROR, refusal.message, is_fatal=True) from None
            _described(Caller(ANONYMOUS, self._access.audit), host).audit("AUTHENTICATE", "USER", user, allowed=False)
            hint = None if is_private else "Without TLS, only users whose password is hashed with sha256 can connect from another machine."
            raise PostgresError(INVALID_PASSWORD, f'password authentication failed for user "{user}"', hint=hint, is_fatal=True) from None
        if not _described(caller, host).meets(Need.READ):
            caller.audit("AUTHENTICATE", "USER", user, allowed=False)
            raise PostgresError(INSUFFICIENT_PRIVILEGE, f'user "{user}" has no permissions in the users file', is_fatal=True)
        return last, caller

    async def _exchange(self, user: str, host: str, challenge: Challenger, *, is_private: bool) -> tuple[bytes, Caller]:
        access = self._access
        if not access.needs_login:
            return b"", await access.authenticate("", host)
        if isinstance(access, FileAccess) and (not is_private or access.users.algorithms == {"sha256"}):
            users = access.users
            if (last := await self._scram(user, users, challenge)) is None:
                raise unauthorized()
            caller = access.caller(user, users)
            caller.check_login()
            return last, caller
        if not is_private or ":" in user:
            raise unauthorized()
        password = Body(await challenge(authentication(_CLEARTEXT))).string()
        if access.has_acls and (user == _TOKEN_USER or _JWT.fullmatch(password)):
            try:
                return b"", await self._log_in(f"Bearer {password}", host)
            except HttpRefusal as refusal:
                # A password can look like a token.
                if refusal.status != 401:
                    raise
        return b"", await self._log_in(basic_authorization(user, password), host)

    async def _log_in(self, authorization: str, host: str) -> Caller:
        caller = await self._access.authenticate(authorization, host)
        caller.authorization = authorization
        return caller

    async def _scram(self, user: str, users: UserFile, challenge: Challenger) -> bytes | None:
        # PostgreSQL clients name the user at startup, and leave the name in the SCRAM message empty.
        exchange = ScramExchange(
            _MECHANISM, lambda _: self._credential(user, users), secrets.token_urlsafe(18), self._secret, is_user_optional=True
        )
        body = Body(await challenge(authentication(_SASL, string(_MECHANISM) + b"\0")))
        if body.string() != _MECHANISM:
            raise violation("the client selected an invalid SASL authentication mechanism")
        step = exchange.step(body.sized() or b"", 0)
        if isinstance(step, Challenge):
            step = exchange.step(await challenge(authentication(_SASL_CONTINUE, step.data)), 0)
        return authentication(_SASL_FINAL, step.data) if isinstance(step, Accepted) else None

    def _credential(self, user: str, users: UserFile) -> ScramCredential:
        """An unknown user gets a stable salt that looks like a real one, and a key that no password has."""
        decoy = hmac.digest(self._secret, user.encode(), "sha256")
        salt, salted_password = users.salted_password(user) or (base64.urlsafe_b64encode(decoy)[:22], self._secret)
        return credential_of(_MECHANISM, salted_password, salt, PBKDF2_ROUNDS)


def _described(caller: Caller, host: str) -> Caller:
    caller.address, caller.request = host, "PostgreSQL"
    return caller
