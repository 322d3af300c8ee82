"""Keeps the topic of a view with EMIT ON WINDOW CLOSE append-only, so that its sinks get each row once."""

from __future__ import annotations

from typing import Final

from odradek.sql.engines.views.event_time.steps import final_retention_ms
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.errors import NeedsOtherStatement
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.syntax.formatting import quoted_if_needed

# The topic keeps each row for this much longer than the view, for the sinks and consumers that are behind.
TOPIC_GRACE_DAYS: Final = 7
_DAY_MS: Final = 86_400_000


def topic_retention_ms(view: ViewPlan) -> int | None:
    """None if the view's topic is compacted."""
    retention_ms = final_retention_ms(view.steps)
    return None if retention_ms is None else retention_ms + TOPIC_GRACE_DAYS * _DAY_MS


def check_no_sinks_repeat(view: str, catalog: Catalog) -> None:
    """Raises SqlError if a replacement would move a final view that a sink reads. The final views that read it move too."""
    final_views = [name for name in (view, *catalog.downstream(view, with_replacements=False)) if _is_final(name, catalog)]
    if not (_is_final(view, catalog) and (sinks := catalog.sinks_of(final_views))):
        return
    names = ", ".join(sink.name for sink in sinks)
    drops = " ".join(f"DROP SINK {quoted_if_needed(sink.name)};" for sink in sinks)
    raise NeedsOtherStatement(
        f"Cannot replace {view}, because these sinks would empty their targets and send the final rows again: {names}.",
        hint=f"Run {drops} Then replace the view, and create each sink again. A new sink starts with a truncate and sends all rows, "
        "so let the new query omit the times that were sent.",
    )


def check_no_pending_move(view: str, catalog: Catalog) -> None:
    """Raises SqlError if a new sink would send the rows of a final view again at the switch of a replacement."""
    if not _is_final(view, catalog):
        return
    for name in catalog.sources:
        if _is_final(name, catalog) and catalog.replacement(name) and view in (name, *catalog.downstream(name)):
            raise NeedsOtherStatement(
                f"{name} is being replaced, so the sink would send the final rows of {view} twice.",
                hint=f"First run REFRESH MATERIALIZED VIEW {quoted_if_needed(view)}, which waits for the switch.",
            )


def _is_final(name: str, catalog: Catalog) -> bool:
    source = catalog.sources.get(name)
    return source is not None and source.view is not None and source.view.is_final
