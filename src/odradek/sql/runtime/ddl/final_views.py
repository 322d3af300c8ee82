"""Keeps the topic of a view with EMIT ON WINDOW CLOSE append-only, so that its sinks get each row once."""

from __future__ import annotations

from typing import Final

from odradek.sql.engines.views.event_time.steps import final_retention_ms
from odradek.sql.engines.views.plan import ViewPlan

# The topic keeps each row for this much longer than the view, for the sinks and consumers that are behind.
TOPIC_GRACE_DAYS: Final = 7
_DAY_MS: Final = 86_400_000


def topic_retention_ms(view: ViewPlan) -> int | None:
    """None if the view's topic is compacted."""
    retention_ms = final_retention_ms(view.steps)
    return None if retention_ms is None else retention_ms + TOPIC_GRACE_DAYS * _DAY_MS
