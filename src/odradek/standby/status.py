"""A cluster's standby status, which every node derives from its metadata."""

from __future__ import annotations

from typing import Final

from odradek.config.broker.standby_link import StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.backup_leases import BACKUP, backup_leases, backup_windows
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import later_point, leases_of
from odradek.metadata.standby_reports import reported_troubles
from odradek.protocol.standby import BackupStatus, StandbyStatus
from odradek.standby import inherited_defaults, link_warnings, separate_users

RESTORED: Final = "this cluster was restored from a standby's backup; `odradek standby promote --force` makes it accept writes"


def has_unheard_standby(image: MetadataImage, since_ms: int) -> bool:
    """Whether a standby may have been promoted without this primary knowing it. A predecessor that has not rejoined cannot be."""
    if stored.standby_state(image).role != stored.PRIMARY:
        return False
    return any(lease.is_attached and lease.renewed_ms < since_ms for lease in leases_of(image).values())


def lasting_warnings(image: MetadataImage, cluster_id: str, now_ms: int) -> list[str]:
    """The warnings that last until an operator acts."""
    is_primary = stored.standby_state(image).role == stored.PRIMARY
    others = stored.other_primaries(image, now_ms)
    about_others = [_two_primaries(cluster_id, other) if is_primary else _unprotected(other) for other in others]
    return [*about_others, *inherited_defaults.warnings(image), *separate_users.warnings(image), *link_warnings.warnings(image)]


def _two_primaries(cluster_id: str, other: stored.OtherPrimary) -> str:
    problem = f"there are two primaries: cluster {other.cluster_id} also accepts writes, so the topics diverge. "
    if other.is_sibling:
        return problem + (
            "Both were standbys of the same primary. `odradek standby rejoin` on either ends its writes, saves its divergent records, "
            "and makes it a standby of the other. If both are meant to run, run `odradek standby remove OTHER_CLUSTER_ID` on both"
        )
    old_id, new_id = (cluster_id, other.cluster_id) if other.is_successor else (other.cluster_id, cluster_id)
    return problem + (
        f"`odradek standby rejoin` on cluster {old_id} ends its writes, saves its divergent records, and makes it a standby of {new_id}. "
        f"If both are meant to run, `odradek standby remove {old_id}` on cluster {new_id} ends this warning"
    )


def _unprotected(other: stored.OtherPrimary) -> str:
    return (
        f"cluster {other.cluster_id} was promoted to replace the primary, and this standby does not protect it. "
        "It follows that cluster once the old primary has stopped its writes, or after `odradek standby rejoin`"
    )


def standby_status(image: MetadataImage, cluster_id: str, now_ms: int) -> StandbyStatus:
    """The point's age is measured until `now_ms` on a standby, and until the promotion on a promoted cluster."""
    state, values = stored.standby_state(image), stored.standby_values(image)
    point_ms = int(values[stored.POINT_MS]) if state.has_point and state.role != stored.STOPPED else None
    measured_ms = now_ms if state.role == stored.STANDBY else state.promoted_ms
    warnings = (*lasting_warnings(image, cluster_id, now_ms), *state.warnings)
    if state.emptied_topics and state.has_point:
        warnings += (f"the primary recreated these topics after the point, which has them empty: {', '.join(state.emptied_topics)}",)
    if state.trimmed_topics and state.role == stored.STANDBY:
        names = ", ".join(state.trimmed_topics)
        warnings += (f"a disk was full, so the point lacks the records that the primary had deleted since, including those of {names}",)
    is_primary = state.role == stored.PRIMARY
    is_restored = stored.is_restored_standby(image)
    leases = leases_of(image)
    lost = stored.values_under(image, stored.LOST_STANDBY) if is_primary else {}
    later = None if point_ms is None else later_point(image)
    others = stored.other_primaries(image, now_ms) if is_primary else []
    return StandbyStatus(
        cluster_id=cluster_id,
        role=state.role,
        generation=stored.history_generation(image),
        loss_generation=stored.loss_generation(image),
        peer_id=state.predecessor_id if is_primary else state.peer_id,
        peer_servers=StandbyLink.from_text(values[stored.LINK]).servers if stored.LINK in values else "",
        point_ms=point_ms,
        point_age_ms=None if point_ms is None else max(0, measured_ms - point_ms),
        lag_records=int(values.get(stored.LAG_RECORDS, 0)),
        request=state.request,
        problem=RESTORED if is_restored and not state.request else state.problem,
        is_halted=state.is_halted or is_restored,
        is_rejoining=state.is_rejoining,
        warnings=warnings,
        promoted_ms=state.promoted_ms or None,
        was_planned=state.was_planned,
        is_predecessor_stopped=state.is_predecessor_stopped,
        standbys={standby_id: lease.renewed_ms for standby_id, lease in leases.items()},
        lost_standbys={standby_id: int(renewed_ms) for standby_id, renewed_ms in lost.items() if standby_id not in leases},
        standby_troubles=reported_troubles(image, now_ms) if is_primary else {},
        awaits_predecessor=not all(lease.is_attached for lease in leases.values()),
        later_point_ms=None if later is None else later.point_ms,
        incomplete_partitions=() if later is None else later.incomplete,
        incomplete_partitions_count=0 if later is None else later.incomplete_count,
        unsaved_partitions_count=state.unsaved_count,
        saved_records_count=state.saved_count,
        other_primary_id=others[0].cluster_id if others else "",
        watches_predecessor=is_primary and (stored.LINK in values or stored.PREDECESSOR_LINK in values),
        sibling_ids=tuple(sorted(stored.values_under(image, stored.SIBLING))),
        is_full=state.is_full,
        trimmed_topics=state.trimmed_topics,
        backups=backup_statuses(image, now_ms),
    )


def backup_statuses(image: MetadataImage, now_ms: int) -> tuple[BackupStatus, ...]:
    """After a backward step of the clock, the last point is in the future. It must not count as new until the clock reaches it."""
    windows_ms = backup_windows(image)
    return tuple(
        BackupStatus(
            id=key.removeprefix(BACKUP),
            url=lease.url,
            interval_ms=lease.interval_ms,
            point_ms=lease.point_ms,
            point_age_ms=None if lease.point_ms is None else abs(now_ms - lease.point_ms),
            is_running=bool(lease.writer),
            silence_ms=abs(now_ms - lease.renewed_ms),
            problem=lease.problem,
            other_histories_count=lease.other_histories_count,
            window_ms=windows_ms.get(key),
            problem_kind=lease.problem_kind,
            problem_command=tuple(lease.problem_command),
            incomplete_point_ms=lease.incomplete_point_ms,
            damaged_ms=lease.damaged_ms,
        )
        for key, lease in sorted(backup_leases(image).items())
    )
