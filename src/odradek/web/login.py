"""The passwords, tokens and permissions of a users file in Karapace's format.

    {"users": [{"username": "ada", "algorithm": "scrypt", "salt": "...", "password_hash": "..."}],
     "tokens": [{"username": "ci", "sha256": "..."}],
     "permissions": [{"username": "ada", "operation": "Write", "resource": ".*"}]}

Write implies Read, and a user without permissions is denied everything. The registry checks each subject against the user's `Rights`. Other
servers accept only grants for `.*`: they skip those for the registry's resources, and reject any other at startup.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import hmac
import json
import re
from pathlib import Path
from typing import Final, final

from odradek.base.errors import StartRefused
from odradek.base.json_value import JsonObject
from odradek.base.quick_dataclass import dataclass
from odradek.base.utf8 import decoded_text

PBKDF2_ROUNDS: Final = 5_000
ALGORITHMS: Final = ("scrypt", "sha1", "sha256", "sha512")
# The patterns that Karapace users write to match all resources.
EVERYTHING: Final = frozenset({".*", "^.*$", "^.*"})
_REGISTRY_RESOURCE: Final = re.compile(r"[\^(?:]*(Subject|Config)\b")
OPERATIONS: Final = ("Read", "Write")


def password_hash(password: str, salt: str, algorithm: str) -> str:
    """Hash a password as the users file stores it."""
    if algorithm == "scrypt":
        digest = hashlib.scrypt(password.encode(), salt=salt.encode(), n=16_384, r=8, p=1)
    else:
        digest = hashlib.pbkdf2_hmac(algorithm, password.encode(), salt.encode(), PBKDF2_ROUNDS)
    return base64.b64encode(digest).decode()


@final
@dataclass(frozen=True, slots=True)
class _Password:
    algorithm: str
    salt: str
    hash: str

    def is_right(self, password: str) -> bool:
        return hmac.compare_digest(password_hash(password, self.salt, self.algorithm).encode(), self.hash.encode())


# Checked for unknown users, so that timing does not distinguish them from wrong passwords.
_NOBODY: Final = _Password("scrypt", "nobody", "")


@final
@dataclass(frozen=True, slots=True)
class Rights:
    """A user's read and write permissions, as regular expressions that match the start of a resource name."""

    readable: tuple[re.Pattern[str], ...] = ()
    writable: tuple[re.Pattern[str], ...] = ()

    def allows(self, resource: str, *, is_reading: bool) -> bool:
        return any(one.match(resource) for one in (self.readable if is_reading else self.writable))


@final
class UserFile:
    """The users and their permissions. `has_resources` means that the server authorizes individual resources."""

    def __init__(self, data: JsonObject, *, has_resources: bool = False) -> None:
        """Raises StartRefused if the file's content is invalid."""
        self._passwords: dict[str, _Password] = {}
        self._user_by_token: dict[str, str] = {}
        for user in _rows(data, "users"):
            algorithm = _field(user, "users", "algorithm")
            if algorithm not in ALGORITHMS:
                raise StartRefused(f"the users file has the unknown algorithm {algorithm!r}; choose from {', '.join(ALGORITHMS)}")
            name = _field(user, "users", "username")
            self._passwords[name] = _Password(algorithm, _field(user, "users", "salt"), _field(user, "users", "password_hash"))
        for token in _rows(data, "tokens"):
            self._user_by_token[_field(token, "tokens", "sha256").lower()] = _field(token, "tokens", "username")
        self._rights: dict[str, Rights] = {}
        for permission in _rows(data, "permissions"):
            operation, resource = _field(permission, "permissions", "operation"), _field(permission, "permissions", "resource")
            if operation not in OPERATIONS:
                raise StartRefused(f"the users file has the unknown operation {operation!r}; the operations are {' and '.join(OPERATIONS)}")
            if not has_resources:
                if _REGISTRY_RESOURCE.match(resource):
                    continue
                if resource not in EVERYTHING:
                    raise StartRefused(f"the users file permits {resource!r}, but this server supports only `.*`")
            name = _field(permission, "permissions", "username")
            known, pattern = self._rights.get(name, Rights()), _pattern(resource)
            writable = (*known.writable, pattern) if operation == "Write" else known.writable
            self._rights[name] = Rights((*known.readable, pattern), writable)
        self._credentials: dict[str, frozenset[object]] = {name: frozenset({one}) for name, one in self._passwords.items()}
        for digest, name in self._user_by_token.items():
            self._credentials[name] = self.credentials_of(name) | {digest}

    @classmethod
    def parse(cls, content: bytes, path: Path, *, has_resources: bool = False) -> UserFile:
        """Raises StartRefused if the content is invalid."""
        try:
            data = json.loads(decoded_text(content))
        except (ValueError, RecursionError) as error:
            raise StartRefused(f"the users file {path} cannot be read: {error}") from error
        if not isinstance(data, dict):
            raise StartRefused(f"the users file {path} must be a JSON object")
        return cls(data, has_resources=has_resources)

    async def has_password(self, name: str, password: str) -> bool:
        """Return whether the user exists and this is their password."""
        known = self._passwords.get(name, _NOBODY)
        # Hashing takes about 50 ms and must not block other requests.
        return await asyncio.to_thread(known.is_right, password) and name in self._passwords

    def user_of_token(self, token: str) -> str | None:
        return self._user_by_token.get(hashlib.sha256(token.encode()).hexdigest())

    def credentials_of(self, name: str) -> frozenset[object]:
        """The hashes of a user's password and tokens, to detect their removal."""
        return self._credentials.get(name, frozenset())

    def rights_of(self, name: str) -> Rights:
        """Return the permissions of an authenticated user."""
        return self._rights.get(name, Rights())

    @property
    def algorithms(self) -> set[str]:
        """The algorithms with which the passwords are hashed."""
        return {password.algorithm for password in self._passwords.values()}

    def salted_password(self, name: str) -> tuple[bytes, bytes] | None:
        """Return the salt and the hash of a `sha256` password, which SCRAM-SHA-256 can use. Return None for any other user."""
        known = self._passwords.get(name, _NOBODY)
        try:
            digest = base64.b64decode(known.hash, validate=True)
        except ValueError:
            return None
        return (known.salt.encode(), digest) if known.algorithm == "sha256" and len(digest) == hashlib.sha256().digest_size else None


def read_users_file(path: Path) -> bytes:
    """Raises StartRefused if the file cannot be read."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise StartRefused(f"the users file {path} cannot be read: {error}") from error


def _pattern(resource: str) -> re.Pattern[str]:
    try:
        return re.compile(resource)
    except re.error as error:
        raise StartRefused(f"the users file permits {resource!r}, which is not a valid regular expression: {error}") from error


def _rows(data: JsonObject, name: str) -> list[JsonObject]:
    rows = data.get(name) or []
    if not isinstance(rows, list):
        raise StartRefused(f"the users file needs a list of objects in {name!r}")
    found = [row for row in rows if isinstance(row, dict)]
    if len(found) < len(rows):
        raise StartRefused(f"the users file needs a list of objects in {name!r}")
    return found


def _field(row: JsonObject, rows: str, name: str) -> str:
    value = row.get(name)
    if not isinstance(value, str) or not value:
        raise StartRefused(f"an entry of {rows!r} in the users file has no {name!r}")
    return value
