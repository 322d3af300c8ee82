"""The overview of a cluster, and the page of one broker."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass
from typing import Final

from starlette.responses import Response

from odradek.client.admin.core.config_calls import Resource
from odradek.config.client.context_settings import BOOTSTRAP_DEFAULT
from odradek.config.redaction import HIDDEN, redacted_text
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.console.cluster.platform_topics import platform_topics
from odradek.console.errors import Failure
from odradek.console.flow.model import Kind
from odradek.console.flow.reading import Flow, read_flow
from odradek.console.http.page import Page, Routes, command_line
from odradek.console.pages.topics import may_create_topics
from odradek.console.view.charts import line_chart
from odradek.health.nodes import down_broker_ids
from odradek.health.queues import show_command
from odradek.health.sample import Sample
from odradek.health.verdict import Problem

routes: Final = Routes()

BUSIEST_MAX: Final = 5
PROBLEMS_SHOWN_MAX: Final = 8
QUEUES_SHOWN_MAX: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerRow:
    node_id: int
    address: str | None
    rack: str | None
    is_up: bool
    leaders: int
    replicas: int
    size: int | None


@routes.get("/")
async def overview(page: Page) -> Response:
    sample, history = await page.access.monitor.recent(), page.access.monitor.history
    topics = sample.cluster.topics
    # The services of a read-only cluster are passive, which is not a problem.
    reading = asyncio.sleep(0, Flow([], [])) if sample.is_read_only else read_flow(page.access, sample, page.panel_wait_s)
    flow, verdict = await asyncio.gather(reading, page.access.verdict(sample))
    queues = [queue for step in flow.steps for queue in step.dead_letters]
    # These queues get a button instead of a command.
    replaced_commands = [show_command(queue.topic) for queue in queues[:QUEUES_SHOWN_MAX]]
    problems = [problem for problem in verdict.problems if problem.command not in replaced_commands]
    reported = {problem.subject for problem in problems}
    rates, sizes = history.rate_by_topic, sample.size_by_topic
    names = topics.keys() - platform_topics(sample)
    return page.render(
        "overview.html",
        sample=sample,
        verdict=verdict,
        # With another address alone, the command would not find the services.
        has_status_command=page.cluster.context is not None or page.cluster.bootstrap == BOOTSTRAP_DEFAULT,
        problems=[(problem, _command(page, problem)) for problem in problems[:PROBLEMS_SHOWN_MAX]],
        omitted_count=max(0, len(problems) - PROBLEMS_SHOWN_MAX),
        step_by_name={step.name: step for step in flow.steps if step.kind in (Kind.SOURCE, Kind.SINK, Kind.SQL)},
        # The verdict has the services that do not respond.
        flow_failures=[failure for failure in flow.failures if not any(failure.title == problem.title for problem in problems)],
        flow=flow,
        queues=queues[:QUEUES_SHOWN_MAX],
        omitted_queue_count=max(0, len(queues) - QUEUES_SHOWN_MAX),
        troubled=[one for one in flow.steps if one.has_recent_drops or ((one.failure or one.warning) and one.name not in reported)],
        brokers=broker_rows(sample),
        topic_count=len(names),
        user_partition_count=sum(len(topics[name].partitions) for name in names),
        partition_count=sum(len(topic.partitions) for topic in topics.values()),
        may_create=bool(names) or await may_create_topics(page),
        rates=rates,
        busiest=sorted(names, key=lambda name: (-rates.get(name, 0), -sizes.get(name, 0), name))[:BUSIEST_MAX],
        lagging=sorted((one for one in sample.groups.values() if one.lag is not None), key=lambda one: -(one.lag or 0))[:BUSIEST_MAX],
        throughput=line_chart({"Produced": history.series(lambda one: one.produced), "Consumed": history.series(lambda one: one.consumed)}),
        lag=line_chart({"All groups": history.series(lambda one: one.lag)}),
    )


def _command(page: Page, problem: Problem) -> str:
    cluster = page.cluster
    if cluster.context is not None:
        return command_line(*problem.words(cluster.context, None))
    is_default = cluster.bootstrap == BOOTSTRAP_DEFAULT and not problem.service_option
    return command_line(*problem.words(None, None if is_default else cluster.bootstrap))


def broker_rows(sample: Sample) -> list[BrokerRow]:
    partitions = [found for topic in sample.cluster.topics.values() for found in topic.partitions.values()]
    leaders = Counter(found.leader_id for found in partitions)
    replicas = Counter(one for found in partitions for one in found.replica_ids)
    listed = sample.listing.brokers if sample.listing else {}
    down = {*down_broker_ids(sample.listing, sample.cluster), *sample.silent_ids}
    rows = []
    for node_id in sorted({*sample.cluster.brokers, *down}):
        broker = listed.get(node_id) or sample.cluster.brokers.get(node_id)
        directories = sample.directories.get(node_id)
        rows.append(
            BrokerRow(
                node_id=node_id,
                address=None if broker is None else str(broker.address),
                rack=listed[node_id].rack if node_id in listed else None,
                is_up=node_id not in down,
                leaders=leaders[node_id],
                replicas=replicas[node_id],
                size=sum(files.size for one in directories.values() for files in one.replicas.values()) if directories else None,
            )
        )
    return rows


@routes.get("/broker/{broker_id:int}")
async def broker(page: Page) -> Response:
    broker_id = page.request.path_params["broker_id"]
    sample = await page.access.monitor.recent()
    row = next((one for one in broker_rows(sample) if one.node_id == broker_id), None)
    if row is None:
        raise Failure(f"Broker {broker_id} does not exist", status=404)
    settings = (await page.admin.settings.describe([Resource(ResourceType.BROKER, str(broker_id))])).single() if row.is_up else {}
    wanted = page.query.text("q").lower()
    rows = [
        (name, HIDDEN if one.is_sensitive else redacted_text(one.value or ""), one.source.name.lower().replace("_", " "))
        for name, one in sorted(settings.items(), key=lambda item: (item[1].source is ConfigSource.DEFAULT, item[0]))
        if wanted in name
    ]
    return page.render("broker.html", broker=row, directories=sample.directories.get(broker_id, {}), settings=page.sliced(rows))
