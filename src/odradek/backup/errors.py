"""Why a backup cannot be written or read."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.base.errors import OdradekError
from odradek.storage.tiered.store import StoreError


class BackupError(OdradekError):
    """Only an operator can resolve this."""


class DamagedObject(BackupError):
    """An object of a backup is missing, or does not have the bytes that were written."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"the object {name} {reason}")
        self.name = name
        self.reason = reason


class IncompletePoint(BackupError):
    """The point of `point_ms` lacks records that the restore needs. `complete_ms` is the last complete point that it could use instead."""

    def __init__(self, lacks: Iterable[str], point_ms: int, complete_ms: int | None) -> None:
        super().__init__("; ".join(lacks))
        self.point_ms = point_ms
        self.complete_ms = complete_ms


class DeletionFailed(StoreError):
    """The store has not deleted the expired object `name`, or one of those before it."""

    def __init__(self, name: str, cause: StoreError) -> None:
        super().__init__(str(cause))
        self.name = name
