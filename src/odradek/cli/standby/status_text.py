"""Describes a cluster's role, for `standby status` and `cluster status`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.units import age_text, duration_text, time_text
from odradek.protocol.standby import StandbyStatus

_REQUESTS: Final = {"planned": "a planned switch", "forced": "a forced promotion", "cancel": "the cancellation of a planned switch"}


def is_predecessor_running(status: StandbyStatus) -> bool:
    """Whether a promoted cluster is still trying to stop its old primary. A planned switch has stopped it first."""
    return status.accepts_writes and not status.was_planned and bool(status.peer_servers) and not status.is_predecessor_stopped


def role_lines(status: StandbyStatus, now_ms: int) -> list[str]:
    lines = list(_primary_lines(status, now_ms) if status.accepts_writes else _read_only_lines(status))
    if status.problem:
        lines.append(f"problem: {'following has stopped: ' if status.is_halted else ''}{status.problem}")
    return [*lines, *(f"warning: {warning}" for warning in status.warnings)]


def _primary_lines(status: StandbyStatus, now_ms: int) -> Iterator[str]:
    yield "role: primary" + ("" if status.promoted_ms is None else f", promoted at {time_text(status.promoted_ms)}")
    for standby_id, renewed_ms in sorted((status.standbys or {}).items()):
        if status.awaits_predecessor and standby_id == status.peer_id:
            yield f"the old primary {standby_id} has not rejoined"
        else:
            yield f"standby {standby_id} last renewed its lease {duration_text(max(0, now_ms - renewed_ms))} ago"
    for standby_id, renewed_ms in sorted((status.lost_standbys or {}).items()):
        yield (
            f"warning: standby {standby_id} has been away for {duration_text(max(0, now_ms - renewed_ms))}, and its lease has expired; "
            f"run `odradek standby rejoin` for it, or `odradek standby remove {standby_id}` here"
        )
    for standby_id, trouble in sorted((status.standby_troubles or {}).items()):
        yield f"warning: standby {standby_id} is {trouble}; `odradek standby status` on that cluster has the cause"
    if status.has_unheard_standby:
        yield "warning: a standby has not contacted this node since its start, so a Connect worker or a mirror that starts now waits for it"
    if is_predecessor_running(status):
        yield f"warning: the old primary at {status.peer_servers} has not learned of the promotion, and accepts writes if it runs"


def _read_only_lines(status: StandbyStatus) -> Iterator[str]:
    if status.role == "stopped":
        yield f"role: stopped and read-only, because cluster {status.peer_id} takes over; `odradek standby rejoin` makes this its standby"
        return
    yield f"role: {'standby' if status.role == 'standby' else 'being promoted from a standby'} of {peer_text(status)}"
    lag = f"lag: {status.lag_records:,} records"
    if status.point_ms is None or status.point_age_ms is None:
        yield f"consistent point: none yet, while {'rejoining' if status.is_rejoining else 'copying'}   {lag}"
    else:
        yield f"consistent point: {age_text(status.point_age_ms)} old, from {time_text(status.point_ms)}   {lag}"
    if status.later_point_ms is not None:
        yield f"later point: from {time_text(status.later_point_ms)}; it {incomplete_text(status)}"
    if status.request:
        yield f"in progress: {_REQUESTS.get(status.request, status.request)}"


def incomplete_text(status: StandbyStatus) -> str:
    """What the later point lacks. A user without DESCRIBE_CONFIGS on the cluster gets only the number of partitions."""
    names = ", ".join(status.incomplete_partitions)
    unnamed_count = status.incomplete_partitions_count - len(status.incomplete_partitions)
    if unnamed_count:
        names = f"{names} and {unnamed_count:,} more partitions" if names else f"{unnamed_count:,} partitions"
    return f"may lack the last records of {names}"


def peer_text(status: StandbyStatus) -> str:
    return " at ".join(filter(None, (status.peer_id and f"cluster {status.peer_id}", status.peer_servers)))
