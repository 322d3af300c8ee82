"""The leases of a cluster's continuous backups, stored in its metadata (docs/internals/backup.md).

A lease keeps tombstones as a standby's does. It also names the one service that writes the backup, and its last entry. Once a lease has
expired, it keeps nothing, but the status reports the backup until it runs again or an operator runs `odradek backup forget`.
A backup that has never started has such an expired lease too.

The window has a separate key, because a controller drops the fields that it does not know when it renews a lease.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from hashlib import sha256
from typing import Final, NamedTuple

from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import value_record, values_under
from odradek.protocol.internal_records.metadata import ConfigRecord

BACKUP: Final = "backup."
WINDOW: Final = "backup_window."
KEY_DIGITS: Final = 16


class BackupLease(NamedTuple):
    url: str
    interval_ms: int
    renewed_ms: int
    # Empty after a clean stop, and after the lease has expired.
    writer: str
    # Counts the writer's renewals, so that a late one changes nothing.
    number: int = 0
    head: str = ""
    point_ms: int | None = None
    problem: str = ""
    is_expired: bool = False
    other_histories_count: int = 0
    # As in `protocol.standby.BackupStatus`.
    problem_kind: str = ""
    problem_command: Sequence[str] = ()
    incomplete_point_ms: int | None = None
    damaged_ms: int | None = None

    def record(self) -> ConfigRecord:
        return value_record(lease_key(self.url), json.dumps(self._asdict(), separators=(",", ":")))


def lease_key(url: str) -> str:
    """It takes the place of a standby's cluster id, in snapshots and in the lease's offsets."""
    return BACKUP + sha256(url.encode()).hexdigest()[:KEY_DIGITS]


def window_record(key: str, window_ms: int | None) -> ConfigRecord:
    return value_record(WINDOW + key.removeprefix(BACKUP), None if window_ms is None else str(window_ms))


def backup_windows(image: MetadataImage) -> dict[str, int]:
    """How long each backup keeps its points, in milliseconds, by `lease_key`."""
    return {BACKUP + digest: int(text) for digest, text in values_under(image, WINDOW).items()}


def backup_leases(image: MetadataImage) -> dict[str, BackupLease]:
    """By `lease_key`. The keys of later releases are ignored."""
    leases = {}
    for digest, text in values_under(image, BACKUP).items():
        data = json.loads(text)
        leases[BACKUP + digest] = BackupLease(**{name: data[name] for name in BackupLease._fields if name in data})
    return leases
