"""Looks up what the views with watermarks have committed. That covers the tasks of all servers."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.sql.engines.views.event_time.late_records import ViewLateness, late_spans
from odradek.sql.engines.views.event_time.status import describe_watermark
from odradek.sql.engines.views.event_time.steps import timed_reads
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.sql_names import sql_relation
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment


def view_writer(services: Services, topic: str) -> str | None:
    """Return the group of the view with watermarks that writes this topic now."""
    return next((deployment.application_id for deployment, plan in _live_views(services) if plan.sink.topic == topic), None)


async def lateness_of_views(services: Services, visible: Catalog, stream: Source) -> list[ViewLateness]:
    """Describe each view that drops late records of the stream. Raises ClientError."""
    found = []
    for deployment, plan in list(_live_views(services)):
        for step in timed_reads(plan.view.steps):
            watermark = step.source.definition.watermark
            if watermark is None or step.source.name != stream.name:
                continue
            tasks = await services.cluster.committed_values(deployment.application_id)
            spans = {task.partition: late_spans(values, step.number) for task, values in tasks.items() if task.topic == stream.topic}
            found.append(ViewLateness(sql_relation(plan.sink.name) if plan.sink.name in visible.sources else None, watermark, spans))
    return found


async def watermark_status(services: Services, deployment: Deployment) -> str | None:
    """None for a query without watermarks. Raises ClientError."""
    plan = deployment.query.plan
    if not (isinstance(plan, ViewQueryPlan) and plan.view.has_watermarks):
        return None
    return describe_watermark(timed_reads(plan.view.steps), await services.cluster.committed_values(deployment.application_id))


def _live_views(services: Services) -> Iterator[tuple[Deployment, ViewQueryPlan]]:
    for deployment in services.state.deployments.values():
        plan = deployment.query.plan
        if deployment.phase == "LIVE" and isinstance(plan, ViewQueryPlan) and plan.view.has_watermarks:
            yield deployment, plan
