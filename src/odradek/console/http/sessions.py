"""Browser sessions: their CSRF tokens, and the clusters to which each has signed in.

A session is a random id in a cookie, and takes no memory until it signs in. Credentials stay in this process and end with it.
"""

from __future__ import annotations

import asyncio
import hmac
import secrets
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, final
from weakref import WeakValueDictionary

from odradek.client.connection.core.address import parse_addresses
from odradek.console.cluster.access import Access
from odradek.console.errors import Failure
from odradek.console.settings import ClusterSettings
from odradek.web.access.user_login import UserLogin, log_in
from odradek.web.kafka_credentials import Credentials
from odradek.web.refusal import HttpRefusal

if TYPE_CHECKING:
    from odradek.console.http.oidc import Grant, Provider

IDLE_S_MAX: Final = 3_600
AGE_S_MAX: Final = 12 * 3_600
# Each has connections and a history. A user's oldest is signed out when the user exceeds the limit.
SIGN_INS_MAX: Final = 200
SIGN_INS_PER_USER_MAX: Final = 10
# Failed sign-ins per client address and minute.
FAILURES_MAX: Final = 10
FAILURE_WINDOW_S: Final = 60
FAILURES_KEPT_MAX: Final = 10_000


@dataclass(slots=True)
class SignedIn:
    access: Access
    login: UserLogin
    grant: Grant | None
    started_s: float
    used_s: float


@final
class Sessions:
    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self.provider: Provider | None = None
        self._now_s = now_s
        self._key = secrets.token_bytes(32)
        # By session id and cluster name.
        self._sign_ins: dict[tuple[str, str], SignedIn] = {}
        self._shared: dict[str, Access] = {}
        self._opening = asyncio.Lock()
        self._failures: deque[tuple[float, str]] = deque(maxlen=FAILURES_KEPT_MAX)
        self._locks_by_address: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @staticmethod
    def new_id() -> str:
        return secrets.token_urlsafe(32)

    def csrf_token(self, session_id: str) -> str:
        return hmac.new(self._key, session_id.encode(), "sha256").hexdigest()

    def check_csrf(self, session_id: str, token: str) -> None:
        if not hmac.compare_digest(self.csrf_token(session_id).encode(), token.encode()):
            raise Failure("This page has expired", "The console was restarted, or you signed in again. Reload the page.", status=403)

    async def access(self, session_id: str, cluster: ClusterSettings) -> Access | None:
        """The session's access to a cluster, or None if it has to sign in."""
        if not cluster.requires_sign_in:
            return await self.shared_access(cluster)
        await self.expire()
        found = self._sign_ins.get((session_id, cluster.name))
        if found is None:
            return None
        try:
            await found.login.require()
        except HttpRefusal as refusal:
            if refusal.status == 401:
                return None
            raise _failure(refusal) from refusal
        found.used_s = self._now_s()
        return found.access

    async def shared_access(self, cluster: ClusterSettings, *, is_always_sampled: bool = False) -> Access:
        async with self._opening:
            if cluster.name not in self._shared:
                access = Access(cluster)
                await access.open(is_always_sampled=is_always_sampled)
                self._shared[cluster.name] = access
        return self._shared[cluster.name]

    async def _log_in(self, cluster: ClusterSettings, candidates: Sequence[Credentials], address: str) -> UserLogin:
        """The attempts of one address take turns, so concurrent ones neither exceed the limit nor count against each other."""
        async with self._locks_by_address.setdefault(address, asyncio.Lock()):
            now_s = self._now_s()
            failure_count = sum(failed == address and now_s - at_s < FAILURE_WINDOW_S for at_s, failed in self._failures)
            if failure_count >= FAILURES_MAX:
                raise Failure("Too many failed sign-ins", "Wait a minute and try again.", status=429)
            # It counts until it succeeds, because the client can disconnect first.
            attempt = (now_s, address)
            self._failures.append(attempt)
            try:
                login = await log_in(candidates, cluster.client, parse_addresses(cluster.bootstrap))
            except HttpRefusal as refusal:
                raise _failure(refusal) from refusal
            if attempt in self._failures:
                self._failures.remove(attempt)
            return login

    async def sign_in(
        self, session_id: str, cluster: ClusterSettings, candidates: Sequence[Credentials], address: str, grant: Grant | None = None
    ) -> tuple[str, Access]:
        """Authenticate to the cluster. Returns a new session id, so an id that was known before the sign-in gains nothing.

        Raises:
            Failure: the broker rejects the credentials or is unreachable, or a limit is reached.
        """
        now_s = self._now_s()
        login = await self._log_in(cluster, candidates, address)
        await (access := Access(cluster, login)).open()
        await self.sign_out(session_id, cluster)
        own = [key for key, one in self._sign_ins.items() if key[1] == cluster.name and one.login.principal == login.principal]
        if len(own) >= SIGN_INS_PER_USER_MAX:
            await self._sign_ins.pop(own[0]).access.close()
        if len(self._sign_ins) >= SIGN_INS_MAX:
            await access.close()
            raise Failure(f"The console already has {SIGN_INS_MAX} signed-in sessions", "Try again later.", status=503)
        new_id = self.new_id()
        self._sign_ins = {(new_id if one == session_id else one, name): found for (one, name), found in self._sign_ins.items()}
        self._sign_ins[new_id, cluster.name] = SignedIn(access, login, grant, now_s, now_s)
        return new_id, access

    async def sign_out(self, session_id: str, cluster: ClusterSettings) -> SignedIn | None:
        if (found := self._sign_ins.pop((session_id, cluster.name), None)) is not None:
            await found.access.close()
        return found

    async def sign_out_user(self, user: str, cluster: ClusterSettings) -> None:
        """End every session of a user, with its tails, exports and queries."""
        await self._end(lambda one: one.access.cluster is cluster and one.access.user == user)

    async def reauthenticate(self) -> None:
        """Renew the tokens that are due, and end the sessions whose credentials the provider or the cluster now rejects."""
        results = await asyncio.gather(*map(self._reauthenticate, self._sign_ins.values()), return_exceptions=True)
        if errors := [one for one in results if one is not None]:
            raise errors[0]

    async def _reauthenticate(self, signed_in: SignedIn) -> None:
        login, grant = signed_in.login, signed_in.grant
        try:
            if grant is not None and self.provider is not None:
                await self.provider.renew(grant)
                if grant.access_token != login.credentials.secret:
                    await login.replace_token(grant.access_token)
        except (Failure, HttpRefusal) as error:
            # After any other failure, the session lasts while the brokers accept its token.
            if error.status in (401, 403):
                login.revoke()
        await login.confirm(signed_in.access.monitor.broker_addresses)
        if login.is_revoked:
            await self._end(lambda one: one is signed_in)

    async def expire(self) -> None:
        now_s = self._now_s()
        await self._end(lambda one: now_s - one.used_s > IDLE_S_MAX or now_s - one.started_s > AGE_S_MAX)

    async def _end(self, is_ended: Callable[[SignedIn], bool]) -> None:
        ended = [key for key, one in self._sign_ins.items() if is_ended(one)]
        await asyncio.gather(*[self._sign_ins.pop(key).access.close() for key in ended])

    async def close(self) -> None:
        accesses = [*self._shared.values(), *(one.access for one in self._sign_ins.values())]
        self._sign_ins.clear()
        await asyncio.gather(*(one.close() for one in accesses))


def _failure(refusal: HttpRefusal) -> Failure:
    if refusal.status == 401:
        return Failure("Sign-in failed", refusal.message.removeprefix("Unauthorized: "), status=403)
    return Failure("The cluster is not responding", refusal.message, status=refusal.status)
