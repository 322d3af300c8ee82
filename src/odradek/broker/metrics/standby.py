"""The metrics of a cluster's role. A cluster that has never had a standby, or been one, exports none."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.prometheus import Family, Metric, escaped
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import STANDBY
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


def standby_families(image: MetadataImage, now_ms: int) -> Iterator[Family]:
    status = standby_status(image, "", now_ms)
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
