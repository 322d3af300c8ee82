"""Access by a users file, which is reloaded when it changes. Changes also apply to open streams and connections."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from odradek.base.cache_eviction import make_room
from odradek.base.errors import StartRefused
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.access.access import LOGINS_MAX, Access, parse_authorization, unauthorized
from odradek.web.access.audit import Audit
from odradek.web.access.caller import Caller, Need
from odradek.web.login import UserFile, read_users_file
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.web")

RELOAD_S: Final = 1.0
# An editor needs a moment to write the file. After this time, a mistyped removal must not leave the user's access open.
UNUSABLE_S_MAX: Final = 20.0
# Wrong passwords must not occupy all threads of the default executor.
HASHING_MAX: Final = 2
_READING: Final = frozenset({AclOperation.READ, AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS})


@final
class FileAccess(Access):
    """`has_subjects` is set for the registry. Other services ignore the grants for subjects."""

    needs_login = True

    def __init__(
        self, path: Path, audit: Audit | None = None, *, has_subjects: bool = False, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        """Raises StartRefused if the file is missing or invalid."""
        super().__init__(audit)
        self._path = path
        self._has_subjects = has_subjects
        self._now_s = now_s
        self._content = read_users_file(path)
        self.users = UserFile.parse(self._content, path, has_resources=has_subjects)
        self._callers: dict[bytes, Caller] = {}
        self._hashing = asyncio.Semaphore(HASHING_MAX)
        self._unusable_since_s: float | None = None

    async def authenticate(self, authorization: str, address: str, owner: str | None = None) -> Caller:
        users = self.users
        known = self._callers.get(_digest(authorization))
        name = await self._verified(users, authorization) if known is None else known.principal.removeprefix("User:")
        caller = self.caller(name, users)
        caller.check_login()
        if known is None and users is self.users:
            make_room(self._callers, LOGINS_MAX)
            self._callers[_digest(authorization)] = self.caller(name, users)
        return caller

    async def _verified(self, users: UserFile, authorization: str) -> str:
        match parse_authorization(authorization):
            case "", token if name := users.user_of_token(token):
                return name
            case user, password if user:
                async with self._hashing:
                    if await users.has_password(user, password):
                        return user
        raise unauthorized()

    def cached(self, authorization: str) -> Caller | None:
        return self._callers.get(_digest(authorization)) if self._unusable_since_s is None else None

    def caller(self, name: str, users: UserFile) -> Caller:
        """The caller for a user whose credentials were checked against `users`."""
        return _FileCaller(self, name, users.credentials_of(name))

    async def refresh(self) -> None:
        try:
            content = await asyncio.to_thread(read_users_file, self._path)
            if content != self._content:
                self.users = UserFile.parse(content, self._path, has_resources=self._has_subjects)
                self._content, self._callers = content, {}
                log.info("reloaded the users file", extra={"file": str(self._path)})
            self._unusable_since_s = None
        except StartRefused as error:
            if self._unusable_since_s is None:
                self._unusable_since_s = self._now_s()
                log.error(
                    "the users file is unusable; all requests will be rejected unless it is fixed",
                    extra={"reason": str(error), "help": "fix the file; no restart is needed"},
                )

    def problems(self) -> list[str]:
        is_closed = self._unusable_since_s is not None and self._now_s() - self._unusable_since_s > UNUSABLE_S_MAX
        return ["the users file is unusable; the server's log has the reason"] if is_closed else []


@final
class _FileCaller(Caller):
    def __init__(self, access: FileAccess, name: str, credentials: frozenset[object]) -> None:
        super().__init__(f"User:{name}", access.audit)
        self._access = access
        self._name = name
        self._credentials = credentials

    def check_login(self) -> None:
        if problems := self._access.problems():
            raise HttpRefusal(503, problems[0])
        if not self._credentials <= self._access.users.credentials_of(self._name):
            raise unauthorized("the user was removed, or the password has changed")

    def meets(self, need: Need) -> bool:
        rights = self._access.users.rights_of(self._name)
        if need is Need.ADMIN:
            return rights.allows("Config:", is_reading=False)
        return bool(rights.writable if need is Need.WRITE else rights.readable)

    def allows(self, operation: AclOperation, kind: ResourceKind, name: str) -> bool:
        return self.meets(Need.READ if operation in _READING else Need.WRITE)

    def allows_subject(self, operation: AclOperation, subject: str | None) -> bool:
        resource = "Config:" if subject is None else f"Subject:{subject}"
        return self._access.users.rights_of(self._name).allows(resource, is_reading=operation in _READING)


def _digest(authorization: str) -> bytes:
    """The cache's key, so that no password stays in memory."""
    return hashlib.sha256(authorization.encode(errors="surrogatepass")).digest()
