"""Reads the steps of Connect, a SQL server, a Streams instance or a mirror. The functions raise Failure.

Kafka Connect and ksqlDB have the same routes without the counters, so their steps have topics and states but unknown drops.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Any, Final, TypeVar

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.base.sql_labels import sql_label
from odradek.config.redaction import redacted_text
from odradek.console.cluster.services import Metric, Service
from odradek.console.cluster.visibility import Visibility
from odradek.console.errors import Failure
from odradek.console.flow.model import DLQ, EXPRESSION_ERROR, LATE_RECORDS, PROCESSING_LOG, Drop, Kind, Step
from odradek.console.view.formats import counted
from odradek.health.connectors import connector_condition
from odradek.health.relations import predicate_of, relation_condition
from odradek.health.services import shown_text
from odradek.health.verdict import Level

CONCURRENT_REQUESTS_MAX: Final = 8
ERROR_CHARACTERS_MAX: Final = 300
T = TypeVar("T")


async def connector_steps(worker: Service, *, may_monitor: bool = True) -> list[Step]:
    connectors = await worker.call("GET", "connectors", query="expand=status&expand=info")
    metrics = _by_label((may_monitor and await _optional(worker.metrics())) or (), "connector")
    slots = asyncio.Semaphore(CONCURRENT_REQUESTS_MAX)

    async def read(name: str, status: Mapping[str, Any], config: Mapping[str, str]) -> Step:
        step = _with_task_counters(_connector(name, status, config), len(status["tasks"]), metrics[name])
        if not may_monitor:
            step = replace(step, unknown="The worker's counters need Describe on the cluster.")
        if step.inputs:
            return step
        async with slots:
            tracked = await _optional(worker.call("GET", "connectors", name, "topics"))
        topics = frozenset(tracked[name]["topics"] if tracked else ())
        return replace(step, inputs=topics) if step.kind is Kind.SINK else replace(step, outputs=topics, has_unknown_outputs=not tracked)

    return await asyncio.gather(*(read(name, one["status"], one["info"]["config"]) for name, one in connectors.items()))


def _connector(name: str, status: Mapping[str, Any], config: Mapping[str, str]) -> Step:
    """Traces can have secrets, so they are left to the connector's page."""
    condition = connector_condition(status)
    step = Step(kind=Kind.SOURCE, name=name, state=condition.state)
    reason = f"{condition.reason} The connector's page has the error." if condition.has_trace else condition.reason
    step = replace(step, failure=reason) if condition.level is Level.FAILING else replace(step, warning=reason)
    if status.get("type") == "source" or not (config.get("topics") or config.get("topics.regex")):
        return step
    dlq = (config.get("errors.deadletterqueue.topic.name") or "").strip()
    return replace(
        step,
        kind=Kind.SINK,
        group_id=config.get("consumer.override.group.id") or f"connect-{name}",
        inputs=frozenset(filter(None, map(str.strip, (config.get("topics") or "").split(",")))),
        error_topics={dlq: DLQ} if dlq else {},
    )


def _with_task_counters(step: Step, task_count: int, metrics: Sequence[Metric]) -> Step:
    """A worker reports only its own tasks, and at least one reason for each."""
    dropped = [one for one in metrics if one.name == "odradek_connect_task_records_dropped_total"]
    if not dropped and step.state in ("FAILED", "STOPPED"):
        return replace(step, unknown="A task's counters are lost when it fails or stops.")
    if not dropped:
        return replace(step, unknown="The worker reports no counters: it runs none of the tasks, or is not a current Odradek worker.")
    reported, dlq = len({one.labels["task"] for one in dropped}), next(iter(step.error_topics), None)
    counts = {reason: int(sum(one.value for one in found)) for reason, found in _by_label(dropped, "reason").items()}
    step = replace(step, drops=_drops(counts, dlq))
    if reported < task_count:
        return replace(step, is_partial=True, unknown=f"Only the {reported} of {task_count} tasks that run on this worker are counted.")
    return replace(step, processed=_total(metrics, "odradek_connect_task_records_total"))


async def query_steps(server: Service) -> list[Step]:
    body = {"ksql": "SHOW QUERIES EXTENDED; SHOW STREAMS; SHOW TABLES;"}
    queries, streams, tables = await server.call("POST", "ksql", body=body, headers=OWN_CLIENT_HEADERS, is_quick=True)
    topics = {one["name"]: one["topic"] for one in (*streams["streams"], *tables["tables"])}
    return [_query(one, topics) for one in queries["queryDescriptions"] if one["queryType"] == "PERSISTENT"]


def _query(query: Mapping[str, Any], topics: Mapping[str, str]) -> Step:
    states = list(query["ksqlHostQueryStatus"].values())
    step = Step(
        kind=Kind.SQL,
        name=query["id"],
        state=query.get("state") or "UNKNOWN",
        group_id=query.get("consumerGroupId"),
        inputs=frozenset(topics[name] for name in query["sources"] if name in topics),
        outputs=frozenset(topics[name] for name in query["sinks"] if name in topics),
        warning="A server that runs this query is not responding." if "UNRESPONSIVE" in states else "",
        result_warnings=tuple(query.get("queryWarnings", ())),
    )
    if view := query.get("view"):
        condition = relation_condition(view)
        state = f"BACKFILL {view['backfillPercent']}%" if condition.state == "BACKFILLING" else condition.state
        reason = f"It {predicate_of(view, condition)}. {shown_text(condition.reason)}".strip()
        if condition.level is not Level.OK:
            step = replace(step, failure=reason) if condition.level is Level.FAILING else replace(step, warning=reason)
        step = replace(
            step, state=state, inputs=frozenset(view["sourceTopics"]), label=sql_label(view["name"]), kind_label="Materialized view"
        )
    if "ERROR" in states:
        errors = ["The log of its server has the error.", *(one["errorMessage"] for one in query.get("queryErrors", ()))]
        step = replace(step, state=step.state if step.failure else "ERROR", failure=redacted_text(errors[-1])[:ERROR_CHARACTERS_MAX])
    if (counts := query.get("recordCounts")) is None:
        return replace(step, unknown="The server reports no counters: it is not running the query, or is not a current Odradek server.")
    drops = _drops(counts["dropped"] | {EXPRESSION_ERROR: counts["expressionErrors"]}, counts["processingLogTopic"])
    # All queries share the processing log, so it is linked only to those that have entries.
    step = replace(step, drops=drops, error_topics={one.topic: PROCESSING_LOG for one in drops if one.topic})
    if len(states) > 1:
        return replace(step, is_partial=True, unknown=f"Only one of the {len(states)} servers that run this query is counted.")
    return replace(step, processed=counts["processed"])


async def application_steps(instance: Service, view: Visibility | None = None) -> list[Step]:
    """One instance's share of its application."""
    status = await instance.call("GET", "status", accepted=(HTTPStatus.SERVICE_UNAVAILABLE,))
    if view is not None and not await view.has_application(status):
        return []
    name, state, tasks = status["application"], status["state"], status["tasks"]
    failure = f"The log of the instance at {instance.url} has the error." if state.endswith("ERROR") else ""
    step = Step(kind=Kind.STREAMS, name=name, state=state, group_id=name, failure=failure)
    if (topics := status.get("topics")) is None:
        return [replace(step, has_unknown_outputs=True, unknown="The instance is of an earlier release, which reports no topics.")]
    counts = sum((Counter(task["dropped"]) for task in tasks), Counter[str]())
    step = replace(
        step,
        inputs=frozenset(topics["sources"]),
        outputs=frozenset(topics["sinks"]),
        has_unknown_outputs=topics["has_dynamic_sinks"],
        unknown="A function chooses some of its output topics." if topics["has_dynamic_sinks"] else "",
        error_topics={topic: role for topic, role in ((topics["late"], LATE_RECORDS), (topics["dead_letter"], DLQ)) if topic},
        processed=status["processed"],
        result_warnings=tuple(status.get("warnings", ())),
        drops=_drops(counts, topics["dead_letter"], topics["late"]),
        members=len({task["worker"] for task in tasks if task["role"] != "standby"}),
    )
    return [step]


async def mirror_steps(mirror: Service, cluster_id: str | None, view: Visibility | None = None) -> list[Step]:
    """Each flow is linked to the topics that it reads or writes in the cluster with this ID."""
    flows = _by_label(reported := await mirror.metrics(), "flow")
    if not flows:
        raise Failure("The mirror reports no flow", f"Check that {mirror.url} is its metrics port.", status=502)
    if view is not None:
        flows = _by_label(view.mirror_metrics(reported), "flow")
    return [_mirror(name, metrics, cluster_id) for name, metrics in flows.items()]


def _mirror(name: str, metrics: Sequence[Metric], cluster_id: str | None) -> Step:
    routes = [one.labels for one in metrics if one.name == "odradek_mirror_topic_info"]
    inputs = frozenset(one["topic"] for one in routes if one["source_cluster_id"] == cluster_id)
    outputs = frozenset(one["target_topic"] for one in routes if one["target_cluster_id"] == cluster_id)
    is_up, blocked = _total(metrics, "odradek_mirror_flow_up"), _total(metrics, "odradek_mirror_partition_blocked")
    state, warning = ("RUNNING", "") if is_up else ("RESTARTING", "The flow is starting, or restarting after an error.")
    if _total(metrics, "odradek_mirror_flow_failed_over"):
        state, warning = "STOPPED", "The flow has failed over, and copies nothing until you run odradek mirror resume."
    return Step(
        kind=Kind.MIRROR,
        name=name,
        state="BLOCKED" if blocked else state,
        inputs=inputs,
        outputs=outputs,
        processed=_total(metrics, "odradek_mirror_records_total"),
        lag=_total(metrics, "odradek_mirror_lag") if is_up else None,
        drops=_drops({"deleted-before-copy": _total(metrics, "odradek_mirror_missed_offsets_total")}),
        failure=f"The target rejects the next record of {counted(blocked, 'partition')}." if blocked else "",
        warning=warning,
        unknown="" if inputs or outputs else "The mirror reports no topic of this cluster.",
    )


def _drops(counts: Mapping[str, int], error_topic: str | None = None, late_topic: str | None = None) -> tuple[Drop, ...]:
    return tuple(
        Drop(reason, count, error_topic if reason.endswith("-error") else late_topic if reason == "late" else None)
        for reason, count in sorted(counts.items())
        # A stale response is an internal message of a foreign-key join, not a record of the user.
        if count and reason != "stale-response"
    )


def _by_label(metrics: Sequence[Metric], label: str) -> defaultdict[str, list[Metric]]:
    found: defaultdict[str, list[Metric]] = defaultdict(list)
    for one in metrics:
        if label in one.labels:
            found[one.labels[label]].append(one)
    return found


def _total(metrics: Sequence[Metric], name: str) -> int:
    return int(sum(one.value for one in metrics if one.name == name))


async def _optional(response: Awaitable[T]) -> T | None:
    """None if the service lacks or denies the route."""
    try:
        return await response
    except Failure as failure:
        if failure.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        return None
