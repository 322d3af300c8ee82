"""The cluster secrets whose passwords and delegation tokens a node accepts, in addition to those that it started with.

`odradek cluster secret` adds and removes the files during a rotation. A connection that authenticated with a removed secret is closed at
its next request. A file that is temporarily unreadable keeps its previous content.
"""

from __future__ import annotations

import hmac
import logging
from collections.abc import Callable
from pathlib import Path
from typing import final

from odradek.base.errors import OdradekError
from odradek.net.renewing_tls import file_versions
from odradek.security.cluster_secret import CURRENT_FILE, NEXT_FILE, PREVIOUS_FILE, ClusterSecret

log = logging.getLogger(__name__)


@final
class AcceptedSecrets:
    def __init__(self, folder: str | None) -> None:
        self._files = [str(Path(folder, name)) for name in (CURRENT_FILE, NEXT_FILE, PREVIOUS_FILE)] if folder else []
        self._versions: object = None
        self._secret_by_file: dict[str, ClusterSecret] = {}
        self._unusable: set[str] = set()
        self.by_id: dict[str, ClusterSecret] = {}
        self.reload()

    def reload(self) -> None:
        """Read the files if they have changed. This can run in a thread."""
        versions = file_versions(self._files)
        if versions == self._versions and not self._unusable:
            return
        for file in self._files:
            self._read(file)
        found = {secret.id: secret for file in self._files if (secret := self._secret_by_file.get(file))}
        # A secret that moved to another file meanwhile may have been missed, so only a consistent reading removes one.
        self.by_id = found if file_versions(self._files) == versions else self.by_id | found
        self._versions = versions

    def verify(self, user: str, password: str) -> Callable[[], bool] | None:
        """If a secret has this password, return the revocation check for the session."""
        for secret in self.by_id.values():
            expected = secret.password_by_user.get(user)
            if expected is not None and hmac.compare_digest(expected.encode(), password.encode()):
                return self.revocation_check(secret.id)
        return None

    def revocation_check(self, secret_id: str) -> Callable[[], bool]:
        return lambda: secret_id not in self.by_id

    def _read(self, file: str) -> None:
        try:
            self._secret_by_file[file] = ClusterSecret.parse(Path(file).read_bytes())
        except FileNotFoundError:
            self._secret_by_file.pop(file, None)
        except (OSError, ValueError, OdradekError) as error:
            if file not in self._unusable:
                log.error(
                    "cluster secret cannot be read",
                    extra={
                        "file": file,
                        "reason": str(error),
                        "help": "fix the file's owner or content; the node keeps what it last read from it",
                    },
                )
            self._unusable.add(file)
            return
        self._unusable.discard(file)
