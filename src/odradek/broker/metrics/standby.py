"""The metrics of a cluster's role and backups. A cluster that has never had a standby, or been one, exports none of the role's."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.base.prometheus import Family, Metric, escaped
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import STANDBY
from odradek.protocol.standby import BackupStatus
from odradek.standby.status import standby_status

ROLE: Final = Metric("odradek_cluster_role", ("role",), "1 for the cluster's role: primary, standby, promoting or stopped.")
HAS_POINT: Final = Metric("odradek_standby_has_point", (), "1 if this standby has a consistent point, to which a promotion returns.")
POINT_AGE: Final = Metric("odradek_standby_point_age_seconds", (), "The age of the consistent point. A forced promotion loses this much.")
LAG: Final = Metric("odradek_standby_lag_records", (), "The records that the primary is known to have after the point.")
HALTED: Final = Metric("odradek_standby_halted", (), "1 if this standby has stopped following until an operator acts.")
LEASE_AGE: Final = Metric("odradek_standby_lease_age_seconds", ("standby",), "On a primary: the time since a standby renewed its lease.")
OTHER_PRIMARY: Final = Metric(
    "odradek_standby_two_primaries", (), "1 if this primary's predecessor, successor or sibling also accepts writes."
)
BACKUP_HAS_POINT: Final = Metric("odradek_backup_has_point", ("url",), "1 once a continuous backup has a point that can be restored.")
BACKUP_POINT_AGE: Final = Metric("odradek_backup_point_age_seconds", ("url",), "The age of the last complete point.")
BACKUP_HAS_PROBLEM: Final = Metric("odradek_backup_has_problem", ("url",), "1 while the service of a backup reports a problem.")
BACKUP_INTERVAL: Final = Metric("odradek_backup_interval_seconds", ("url",), "The configured time between two points of a backup.")


def standby_families(image: MetadataImage, now_ms: int) -> Iterator[Family]:
    status = standby_status(image, "", now_ms)
    yield from _backup_families(status.backups or ())
    if status.accepts_writes and not status.renewals_ms and status.promoted_ms is None and not status.other_primary_id:
        return
    yield ROLE, [((status.role,), 1)]
    yield LEASE_AGE, [((escaped(name),), max(0, now_ms - renewed_ms) / 1_000) for name, renewed_ms in status.renewals_ms.items()]
    if status.accepts_writes:
        yield OTHER_PRIMARY, [((), int(bool(status.other_primary_id)))]
    if status.role == STANDBY:
        yield HAS_POINT, [((), int(status.point_age_ms is not None))]
        yield POINT_AGE, [] if status.point_age_ms is None else [((), status.point_age_ms / 1_000)]
        yield LAG, [((), status.lag_records)]
        yield HALTED, [((), int(status.is_halted))]


def _has_problem(backup: BackupStatus) -> bool:
    return bool(backup.problem) or backup.damaged_ms is not None


def _backup_families(backups: Sequence[BackupStatus]) -> Iterator[Family]:
    if not backups:
        return
    by_labels = {(escaped(backup.url),): backup for backup in backups}
    ages_ms = {labels: backup.point_age_ms for labels, backup in by_labels.items()}
    yield BACKUP_HAS_POINT, [(labels, int(age_ms is not None)) for labels, age_ms in ages_ms.items()]
    yield BACKUP_POINT_AGE, [(labels, age_ms / 1_000) for labels, age_ms in ages_ms.items() if age_ms is not None]
    yield BACKUP_HAS_PROBLEM, [(labels, int(_has_problem(backup))) for labels, backup in by_labels.items()]
    yield BACKUP_INTERVAL, [(labels, backup.interval_ms / 1_000) for labels, backup in by_labels.items()]
