"""What a SQL server reports about a materialized view to the readers of its topic, and the warning that they derive from it.

A status names no input and quotes no record, because its readers may be allowed to see only the view.
"""

from __future__ import annotations

from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

import msgspec

from odradek.changes.readability import STALENESS_WARNING_MS

VIEW_REMEDY: Final = "Query the view for the details."


class ViewCondition(StrEnum):
    """The values are stored."""

    CURRENT = "current"
    # The result is wrong.
    ERRORS = "errors"
    OUTDATED = "outdated"
    WRONG_INPUT = "wrong-input"
    REPAIRING = "repairing"
    # The result is stale.
    FAILED = "failed"
    PAUSED = "paused"
    BEHIND = "behind"
    STALE_INPUT = "stale-input"


_REASONS: Final[dict[str, str]] = {
    ViewCondition.ERRORS: "has failed expressions, or lacks records or rows",
    ViewCondition.OUTDATED: "no longer follows its input after a migration, and needs CREATE OR REPLACE",
    ViewCondition.WRONG_INPUT: "reads a table that differs from its database, or a result that is wrong",
    ViewCondition.REPAIRING: "waits for a snapshot or a repair of its input",
    ViewCondition.FAILED: "has failed or is suspended",
    ViewCondition.PAUSED: "is paused",
    ViewCondition.BEHIND: "is backfilling, or is behind its input",
    ViewCondition.STALE_INPUT: "reads a source or a query that is stopped or behind",
}


class ViewStatus(msgspec.Struct, frozen=True):
    """`condition` is text, because a later release may add one. `is_published` is set if the topic gets a wrong result."""

    view: str
    condition: str
    is_published: bool = False
    # The topic has the result of every commit up to this time. Without it, a view that is CURRENT has those up to its heartbeat.
    complete_ms: int | None = None


def reason_of(condition: str) -> str:
    """The predicate of a sentence about a view."""
    return _REASONS.get(condition, f"is {condition}")


def view_warning(topic: str, status: ViewStatus, reported_ms: int, now_ms: int) -> str:
    """The text stays the same while the situation lasts. It is empty if the topic has the view's current result."""
    if now_ms - reported_ms > STALENESS_WARNING_MS:
        since = datetime.fromtimestamp(reported_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
        return f"The topic {topic} may be stale: no SQL server has run the view {status.view} since {since}."
    if status.condition == ViewCondition.CURRENT:
        return ""
    effect = "may have wrong rows" if status.is_published else "is stale"
    return f"The topic {topic} {effect}: the view {status.view} {reason_of(status.condition)}. {VIEW_REMEDY}"
