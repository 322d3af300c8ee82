"""Collects the faults that the queries of a TERMINATE statement leave in their results."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING

import msgspec

from odradek.services.upstream.table_watch import stored_warnings
from odradek.sql.engines.unread_spans import open_spans
from odradek.sql.runtime.server.failure_marks import LATE_MARK_NAME, failure_mark, span_readers
from odradek.sql.runtime.server.feeders import feeders_of, left_faults_of
from odradek.sql.runtime.server.left_faults import LEFT_FAULTS, LeftFaults, combined
from odradek.sql.runtime.server.state import CommandRecord, Deployment, State
from odradek.sql.runtime.server.state_faults import state_faults

if TYPE_CHECKING:
    from odradek.sql.runtime.server.services import Services


async def with_left_faults(services: Services, record: CommandRecord, before: State, after: State) -> CommandRecord:
    """A result also keeps the faults of the queries that have fed it. Raises ClientError."""
    parts: defaultdict[str, list[LeftFaults]] = defaultdict(list)
    by_query: dict[str, LeftFaults] = {}
    for query_id, ended in before.deployments.items():
        if query_id in after.deployments or (sink := ended.query.sink) is None:
            continue
        parts[sink] += left_faults_of(before, ended.query.sources).values()
        for deployment in (*feeders_of(before, ended.query.sources), ended):
            if deployment.query.id not in by_query:
                by_query[deployment.query.id] = await _faults_of(services, deployment, before)
            parts[sink].append(by_query[deployment.query.id])
    left = {sink: faults for sink, found in parts.items() if (faults := combined(found)).exist}
    return msgspec.structs.replace(record, facts={LEFT_FAULTS: left}) if left else record


async def _faults_of(services: Services, deployment: Deployment, state: State) -> LeftFaults:
    """A view has none, because it keeps a wrong result out of its topic."""
    if (mark := failure_mark(deployment)) is None:
        return LeftFaults()
    committed = await services.cluster.committed_values(deployment.application_id)
    total: Counter[str] = Counter()
    for values in committed.values():
        total.update(values)
    has_example = any(example.is_failure for example in services.processing_log.examples(deployment.query.id))
    topics = deployment.query.plan.topics
    has_missed = LATE_MARK_NAME in total or bool(stored_warnings(topics, total) or state_faults(topics, total))
    tasks = ((partition.partition, values) for partition, values in committed.items())
    spans = open_spans(tasks, span_readers(deployment), state.catalog)
    return LeftFaults(has_example or has_missed or mark.is_in(committed.values()), tuple(spans))
