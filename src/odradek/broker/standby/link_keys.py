"""The keys of a stored link in a cluster whose settings have no key for it (`link_protection`).

For example, broker 2 gets `odradek standby rejoin`, and has no `delegation.token.secret.key`. It creates a random key, writes it to a file
next to its metadata log, and stores the link with the key's id. The active controller then copies that key to the other brokers
(`link_keeper`), so it never enters the metadata.
"""

from __future__ import annotations

import secrets
from hashlib import sha256
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.storage.files.filesystem import FileSystem

FILE_NAME: Final = "standby-link.key"
KEY_BYTES: Final = 32
# A node creates a key only if it has none, so a cluster has few. The oldest are dropped.
KEYS_MAX: Final = 64


def id_of(key: str) -> str:
    return sha256(key.encode()).hexdigest()[:16]


@final
class LinkKeys:
    """The file has one key per line. Every method raises SettingError if it cannot be read or written."""

    def __init__(self, filesystem: FileSystem, directory: str) -> None:
        self._filesystem = filesystem
        self._path = f"{directory}/{FILE_NAME}"

    def find(self, key_id: str) -> str | None:
        return next((key for key in self._read() if id_of(key) == key_id), None)

    def latest(self) -> str:
        """The newest key, which is created if there is none."""
        if not self._read():
            self.add(secrets.token_hex(KEY_BYTES))
        return self._read()[-1]

    def add(self, key: str) -> None:
        """Raises ValueError if the key is malformed."""
        if bytes.fromhex(key).hex() != key or len(key) != 2 * KEY_BYTES:
            raise ValueError("key")
        keys = self._read()
        if key in keys:
            return
        content = "".join(f"{line}\n" for line in [*keys, key][-KEYS_MAX:])
        try:
            self._filesystem.replace_private(self._path, content.encode())
        except OSError as error:
            raise SettingError(f"{self._path} could not be written: {error}") from error

    def _read(self) -> list[str]:
        try:
            return self._filesystem.read_bytes(self._path).decode(errors="replace").split()
        except FileNotFoundError:
            return []
        except OSError as error:
            raise SettingError(f"{self._path} could not be read: {error}") from error
