"""Whether a standby protects its primary, as seen from either cluster. `odradek doctor` uses the same rules.

    standby_problems(StandbyStatus(cluster_id="west", role="standby", point_age_ms=90_000), now_ms)
    # [Problem(FAILING, "This standby is stale: its consistent point is 1 min 30 s old", ...)]

On a primary, a standby's trouble is only a warning, because the primary still serves its clients.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.base.name_lists import counted
from odradek.base.units import age_text, duration_text
from odradek.health.verdict import Level, Line, Problem
from odradek.protocol.standby import HALTED, INCOMPLETE, POINT_AGE_MS_MAX, STALE, StandbyStatus
from odradek.security.acl import AclOperation
from odradek.standby.link_warnings import EXPOSURES

if TYPE_CHECKING:
    from odradek.health.readings import Readings

_CONSEQUENCES: Final = {
    HALTED: "It has stopped following this cluster, and does not resume by itself.",
    STALE: f"Its consistent point is more than {POINT_AGE_MS_MAX // 1_000} s old.",
    INCOMPLETE: "It has no consistent point yet.",
}
_STATUS: Final = ("standby", "status")


async def check_standby(readings: Readings, line: Line) -> None:
    status = await readings.role()
    if status is None:
        line.set(Level.ABSENT, "none")
        return
    line.problems += standby_problems(status, readings.now_ms)
    line.summary = standby_summary(status, readings.now_ms)
    if not has_standby_role(status):
        line.base_level = Level.ABSENT
    elif not await readings.may(AclOperation.DESCRIBE_CONFIGS):
        # The broker has omitted its warnings. The line of the nodes names the permission.
        line.base_level = Level.DENIED


def has_standby_role(status: StandbyStatus) -> bool:
    """False for a primary that neither has a standby nor was one."""
    return not status.accepts_writes or bool(
        status.renewals_ms or status.standby_troubles or status.peer_id or status.warnings or status.problem
    )


def standby_summary(status: StandbyStatus, now_ms: int) -> str:
    if status.accepts_writes:
        renewals_ms = _attached_standbys(status).values()
        if not renewals_ms:
            return "primary without a standby" if has_standby_role(status) else "none"
        return f"primary of {counted(len(renewals_ms), 'standby')}, last contact {duration_text(max(0, now_ms - min(renewals_ms)))} ago"
    if status.role == "stopped":
        return "stopped primary"
    role = "halted standby" if status.is_halted else status.role
    point = "no consistent point" if status.point_age_ms is None else f"consistent point {age_text(status.point_age_ms)} old"
    return f"{role}, {point}, lag {counted(status.lag_records, 'record')}"


def standby_problems(status: StandbyStatus, now_ms: int) -> list[Problem]:
    problems = list(_of_primary(status, now_ms) if status.accepts_writes else _of_read_only(status))
    if status.problem and not any(status.problem in problem.detail for problem in problems):
        problems.append(Problem(Level.WARNING, "The standby link has a problem", status.problem, _STATUS))
    usual_title = "A failover has left something to resolve" if status.accepts_writes else "This cluster differs from its primary"
    for warning in status.warnings:
        title = "A password is exposed" if warning in EXPOSURES else usual_title
        problems.append(Problem(Level.WARNING, title, warning, _STATUS))
    return problems


def _of_read_only(status: StandbyStatus) -> Iterator[Problem]:
    if status.role == "stopped":
        detail = f"Cluster {status.peer_id} has taken over. Make this cluster its standby."
        command = ("standby", "rejoin", "PRIMARY", "--dry-run")
        yield Problem(Level.WARNING, "This cluster is a stopped primary, and rejects writes", detail, command)
    elif status.is_halted:
        yield Problem(Level.FAILING, "This standby has stopped following its primary", status.problem, _STATUS)
    elif status.role != "standby":
        yield Problem(Level.WARNING, "This cluster is being promoted, and still rejects writes", status.problem, _STATUS)
    elif status.point_age_ms is None:
        detail = status.problem or f"It cannot take over safely until it has copied {counted(status.lag_records, 'more record')}."
        yield Problem(Level.WARNING, "This standby has no consistent point yet", detail, _STATUS)
    elif status.trouble == STALE:
        title = f"This standby is stale: its consistent point is {duration_text(status.point_age_ms)} old"
        detail = f"A promotion now would lose everything that the primary has accepted since. {status.problem}".strip()
        yield Problem(Level.FAILING, title, detail, _STATUS)


def _of_primary(status: StandbyStatus, now_ms: int) -> Iterator[Problem]:
    if status.awaits_predecessor:
        detail = "It does not protect this cluster until `odradek standby rejoin` is run on it."
        yield Problem(Level.WARNING, f"The old primary {status.peer_id} has not rejoined", detail, _STATUS)
    troubles = status.standby_troubles or {}
    for standby_id, trouble in sorted(troubles.items()):
        detail = f"{_CONSEQUENCES.get(trouble, '')} `odradek standby status` on that cluster has the cause.".strip()
        yield Problem(Level.WARNING, f"Standby {standby_id} is {trouble}", detail, _STATUS)
    for standby_id, renewed_ms in sorted(_attached_standbys(status).items()):
        # A standby renews its lease at least every ten seconds.
        if standby_id not in troubles and now_ms - renewed_ms > POINT_AGE_MS_MAX:
            title = f"Standby {standby_id} has been silent for {duration_text(now_ms - renewed_ms)}"
            yield Problem(Level.WARNING, title, "It is down or cut off, and lacks the records written since.", _STATUS)
    for standby_id, renewed_ms in sorted((status.lost_standbys or {}).items()):
        if standby_id not in troubles:
            title = f"Standby {standby_id} has been away for {duration_text(now_ms - renewed_ms)}, and its lease has expired"
            detail = "Start it, and run `odradek standby rejoin` for it. If it is gone for good, remove it."
            yield Problem(Level.WARNING, title, detail, ("standby", "remove", standby_id, "--dry-run"))


def _attached_standbys(status: StandbyStatus) -> dict[str, int]:
    """When each standby last renewed its lease, without an old primary that has not rejoined."""
    awaited_id = status.peer_id if status.awaits_predecessor else None
    return {standby_id: renewed_ms for standby_id, renewed_ms in (status.standbys or {}).items() if standby_id != awaited_id}
