"""Whether each continuous backup of a cluster has a recent point. `odradek doctor` uses the same rules.

If a backup has no problem, a default restore has everything that was acknowledged a minute ago, and the whole window. A problem is only
a warning, because the cluster still serves its clients.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.name_lists import counted
from odradek.base.units import age_text, duration_text, span_text
from odradek.health.verdict import Level, Line, Problem
from odradek.protocol.standby import (
    BACKUP_ARCHIVED,
    BACKUP_DELAY_MS_MAX,
    BACKUP_INCOMPLETE,
    BACKUP_NOT_EXPIRING,
    BACKUP_SHARED,
    BACKUP_TAKEOVER_MS,
    BackupStatus,
)

if TYPE_CHECKING:
    from odradek.health.readings import Readings

# A point has what was acknowledged when its snapshot was requested. That is at most ten seconds, the request's timeout, before its time.
FRESH_POINT_AGE_MS_MAX: Final = 50_000
# With a longer interval, a takeover alone would make the point older than that.
FRESH_INTERVAL_MS_MAX: Final = FRESH_POINT_AGE_MS_MAX - BACKUP_TAKEOVER_MS
TITLES: Final = {
    BACKUP_INCOMPLETE: "is incomplete",
    BACKUP_ARCHIVED: "has archived objects",
    BACKUP_NOT_EXPIRING: "cannot expire old records",
    BACKUP_SHARED: "shares its URL",
}


async def check_backup(readings: Readings, line: Line) -> None:
    status = await readings.role()
    if status is None or not status.backups:
        line.set(Level.ABSENT, "none")
        return
    line.summary = "; ".join(map(backup_summary, status.backups))
    line.problems += filter(None, map(backup_problem, status.backups))


def backup_summary(backup: BackupStatus) -> str:
    point = _point_word(backup)
    parts = [f"no {point} yet" if backup.point_age_ms is None else f"last {point} {age_text(backup.point_age_ms)} old"]
    if not backup.is_running:
        parts.append("stopped")
    if backup.window_ms is not None:
        parts.append(f"window {span_text(backup.window_ms)}")
    if backup.other_histories_count:
        parts.append(counted(backup.other_histories_count, "other history never expires", "other histories never expire"))
    # The screen truncates a long line.
    if backup.url:
        parts.append(f"in {backup.url}")
    return ", ".join(parts)


def _point_word(backup: BackupStatus) -> str:
    return "point" if backup.incomplete_point_ms is None else "complete point"


def point_age_ms_max(interval_ms: int) -> int:
    """An older point is stale."""
    return FRESH_POINT_AGE_MS_MAX if interval_ms <= FRESH_INTERVAL_MS_MAX else interval_ms + BACKUP_DELAY_MS_MAX


def backup_problem(backup: BackupStatus) -> Problem | None:
    """The URL is empty for a user who may not describe the cluster's settings."""
    name, url = f"The backup to {backup.url}" if backup.url else "A backup", backup.url or "URL"
    point = _point_word(backup)
    loss = f"It has no {point}." if backup.point_age_ms is None else f"Its last {point} is {duration_text(backup.point_age_ms)} old."
    cause = f"{backup.problem[:1].upper()}{backup.problem[1:]}." if backup.problem else ""
    if not backup.is_running and backup.problem:
        title = f"{name} has not started" if backup.point_ms is None else f"{name} has stopped"
        remedy = "Correct the cause. If the service no longer runs, start it with this command. If it is retired, run `backup forget`."
        return Problem(Level.WARNING, title, f"{loss} {cause} {remedy}", ("backup", "run", url))
    is_stale = backup.point_age_ms is not None and backup.point_age_ms > point_age_ms_max(backup.interval_ms)
    is_silent = backup.silence_ms > (BACKUP_TAKEOVER_MS if is_stale else BACKUP_DELAY_MS_MAX)
    if not backup.is_running or is_silent:
        title = f"{name} has been silent for {duration_text(backup.silence_ms)}" if backup.is_running else f"{name} has stopped"
        remedy = "Check the service's log, or start it with `up --backup-to` or this command. If it is retired, run `backup forget`."
        return Problem(Level.WARNING, title, " ".join(filter(None, (loss, cause, remedy))), ("backup", "run", url))
    command = backup.problem_command or ("backup", "list", url)
    if backup.problem_kind in TITLES:
        # A problem that does not stop the points must not hide that they have stopped.
        is_late = is_stale or backup.point_age_ms is None
        detail = " ".join(filter(None, (cause, loss if is_late else ""))) or "An administrator's status shows the cause."
        return Problem(Level.WARNING, f"{name} {TITLES[backup.problem_kind]}", detail, command)
    if backup.problem:
        return Problem(Level.WARNING, f"{name} is failing", f"{cause} {loss} The service keeps retrying.", command)
    if backup.incomplete_point_ms is not None:
        return Problem(
            Level.WARNING, f"{name} {TITLES[BACKUP_INCOMPLETE]}", f"{loss} This command shows what the later ones lack.", command
        )
    if backup.point_age_ms is None:
        detail = "Nothing can be restored until the first copy is complete. This command shows its size so far."
        return Problem(Level.WARNING, f"{name} has no point yet", detail, ("backup", "list", url))
    if is_stale:
        detail = f"{loss} The service is copying a backlog, or the store is slower than the producers. This command shows its size so far."
        return Problem(Level.WARNING, f"{name} is stale", detail, ("backup", "list", url))
    if backup.damaged_ms is not None:
        detail = (
            "Objects were deleted from the store, or cannot be read. New points are stored, and this command shows which earlier ones "
            "are intact. The warning ends once the others have left the window, or with a new copy after `backup forget --force`."
        )
        return Problem(Level.WARNING, f"{name} has lost points", detail, ("backup", "verify", url))
    return None
