"""Why a backup cannot be written or read."""

from __future__ import annotations

from odradek.base.errors import OdradekError


class BackupError(OdradekError):
    """Only an operator can resolve this."""


class DamagedObject(BackupError):
    """An object of a backup is missing, or does not have the bytes that were written."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"the object {name} {reason}")
        self.name = name
        self.reason = reason
