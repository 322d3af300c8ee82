"""Finds out whether a view is wrong, so that CREATE OR REPLACE rebuilds it. The committed offsets cover the tasks of all servers."""

from __future__ import annotations

import time
from collections.abc import Mapping

from odradek.sql.engines.streaming.environment import ViewHealth, ViewPosition
from odradek.sql.engines.views.problems import unreadable_offsets
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.runtime.server.services import Services
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata


async def view_health(services: Services, runners: Mapping[str, Runner], query_id: str) -> ViewHealth:
    """A view that has not started is not wrong. Raises ClientError."""
    deployment = services.state.deployments.get(query_id)
    if deployment is None:
        return ViewHealth()
    cluster, plan = services.cluster, view_plan_of(deployment.query)
    if plan.database is not None:
        runner = runners.get(query_id)
        return ViewHealth(runner is not None and runner.view is not None and (runner.has_failed or await runner.view.has_errors()))
    offsets = (await cluster.admin.committed_offsets([deployment.application_id])).single()
    has_failed = query_id in runners and runners[query_id].has_failed
    progress = ViewProgress(cluster, deployment.application_id, plan, lambda: services.state.catalog)
    is_wrong = has_failed or await progress.has_errors()
    unreadable = {partition: unreadable_offsets(offset.metadata or "") for partition, offset in offsets.items()}
    starts = await cluster.start_offsets(await cluster.partitions(plan.topics))
    positions = {partition: ViewPosition(start, None, {}) for partition, start in starts.items()}
    for partition, committed in offsets.items():
        positions[partition] = ViewPosition(starts.get(partition, 0), committed.offset, decode_offset_metadata(committed.metadata or "")[1])
    return ViewHealth(is_wrong, unreadable, positions, time.time_ns() // 1_000_000)
