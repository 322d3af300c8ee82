"""The list of topics, and a topic's partitions, consumers and configuration."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from starlette.responses import Response

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AclOperation, BrokerError, TopicPartition
from odradek.client.admin.core.topic_calls import TopicSetting
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription
from odradek.client.dead_letters.retention import visible_settings
from odradek.config.topic.settings import KEY_SCHEMA_VALIDATION, VALUE_SCHEMA_VALIDATION
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.console.cluster.platform_topics import platform_topics
from odradek.console.cluster.usage import usage_of
from odradek.console.errors import Failure
from odradek.console.http.page import Page, Routes
from odradek.console.view.charts import line_chart
from odradek.health.sample import optional
from odradek.protocol.tracing import REJECTIONS_RESOURCE
from odradek.services.cluster_permissions import allows_on_cluster
from odradek.services.core.usage import POLICY
from odradek.toolkit.tracing.calls import TopicBrokers

routes: Final = Routes()

OFFSETS_TIMEOUT_S: Final = 3
PARTITIONS_PER_PAGE: Final = 100


@dataclass(frozen=True, slots=True)
class TopicRow:
    name: str
    description: TopicDescription
    size: int | None
    rate: float
    is_internal: bool

    @property
    def replication_factor(self) -> int:
        return max((len(one.replica_ids) for one in self.description.partitions.values()), default=0)

    @property
    def offline(self) -> int:
        return sum(one.leader_id == NO_LEADER for one in self.description.partitions.values())

    @property
    def under_replicated(self) -> int:
        return sum(len(one.in_sync_ids) < len(one.replica_ids) for one in self.description.partitions.values())


_ORDERS: Final[Mapping[str, Callable[[TopicRow], Any]]] = {
    "name": lambda row: row.name,
    "partitions": lambda row: -len(row.description.partitions),
    "size": lambda row: -(row.size or 0),
    "rate": lambda row: -row.rate,
}


@routes.get("/topics")
async def topic_list(page: Page) -> Response:
    sample, rates = await page.access.monitor.recent(), page.access.monitor.history.rate_by_topic
    internal = platform_topics(sample)
    rows = [
        TopicRow(name, one, sample.size_by_topic.get(name), rates.get(name, 0), name in internal)
        for name, one in sorted(sample.cluster.topics.items())
    ]
    wanted = page.query.text("q").lower()
    matching = [row for row in rows if wanted in row.name.lower()]
    listed = [row for row in matching if not row.is_internal or page.query.flag("internal")]
    shown = page.sliced(sorted(listed, key=_ORDERS[page.query.choice("sort", _ORDERS)]))
    led = [one for row in shown.rows for index in row.description.partitions if (one := TopicPartition(row.name, index)) in sample.ends]
    starts, settings = await asyncio.gather(
        offsets_at(page, led, EARLIEST_TIMESTAMP),
        optional(page.admin.topic_settings([row.name for row in shown.rows], ["cleanup.policy", "retention.ms"])),
    )
    counts: dict[str, int] = {}
    for partition, start in starts.items():
        counts[partition.topic] = counts.get(partition.topic, 0) + max(0, sample.ends[partition] - start)
    return page.render(
        "topics/list.html",
        topics=shown,
        counts=counts,
        settings=settings.done if settings else {},
        hidden=len(matching) - len(listed),
        may_create=bool(listed) or await may_create_topics(page),
    )


async def may_create_topics(page: Page) -> bool:
    """Whether the user may create a topic of any name."""
    return await allows_on_cluster(page.admin, AclOperation.CREATE) is not False


async def described_topic(page: Page) -> TopicDescription:
    """The topic in the page's path. Raises an error if it does not exist or the user may not describe it."""
    name = page.request.path_params["topic"]
    topic = (await page.admin.describe_topics([name[:1_000]])).topics.get(name)
    if topic is None or topic.error_code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
        raise Failure(f"The topic {name} does not exist", "It may have been deleted.", status=404)
    if topic.error_code != ErrorCode.NONE:
        raise BrokerError(topic.error_code)
    return topic


async def compacted_policy(page: Page, topic_name: str) -> str | None:
    """The topic's cleanup policy if it forbids truncation. None if it allows that, or if the user may not read it."""
    settings = await optional(visible_settings(page.admin, topic_name)) or {}
    policy = settings.get(POLICY)
    return None if _allows_truncation(policy) else policy


def _allows_truncation(policy: str | None) -> bool:
    return not policy or "delete" in policy


def _policy_in(settings: Mapping[str, TopicSetting]) -> str | None:
    return settings[POLICY].value if POLICY in settings else None


async def render_topic_page(page: Page, template: str, topic: TopicDescription, policy: str | None = None, **values: Any) -> Response:
    """Render a template that extends topics/topic.html. A page that has read the topic's settings passes its cleanup policy."""
    if policy is None:
        policy = await compacted_policy(page, topic.name)
    return page.render(template, topic=topic, can_truncate=_allows_truncation(policy), **values)


async def offsets_at(page: Page, partitions: Sequence[TopicPartition], timestamp_ms: int) -> Mapping[TopicPartition, int]:
    """The offsets for display, without those that cannot be read now."""
    found = await optional(page.admin.offsets_at(partitions, timestamp_ms, timeout_s=OFFSETS_TIMEOUT_S))
    return found.done if found else {}


@routes.get("/topic/{topic}/partitions")
async def partitions(page: Page) -> Response:
    topic = await described_topic(page)
    shown = page.sliced([(TopicPartition(topic.name, index), one) for index, one in sorted(topic.partitions.items())], PARTITIONS_PER_PAGE)
    led = [partition for partition, one in shown.rows if one.leader_id != NO_LEADER]
    sample, starts, ends = await asyncio.gather(
        page.access.monitor.recent(), offsets_at(page, led, EARLIEST_TIMESTAMP), offsets_at(page, led, LATEST_TIMESTAMP)
    )
    rates = page.access.monitor.history.series(lambda one: one.rate_by_topic.get(topic.name, 0))
    throughput = line_chart({"Produced": rates})
    return await render_topic_page(
        page, "topics/partitions.html", topic, partitions=shown, sample=sample, starts=starts, ends=ends, chart=throughput
    )


@routes.get("/topic/{topic}/consumers")
async def consumers(page: Page) -> Response:
    topic, sample = await described_topic(page), await page.access.monitor.recent()
    groups = [group for group in sample.groups.values() if topic.name in group.lag_by_topic]
    usage = await page.panel("the services", usage_of(page.access, is_complete=True))
    purposes = usage if isinstance(usage, Failure) else sorted({use.purpose for use in usage.of(topic.name)})
    return await render_topic_page(page, "topics/consumers.html", topic, groups=page.sliced(groups), purposes=purposes)


@routes.get("/topic/{topic}/configuration")
async def configuration(page: Page) -> Response:
    topic = await described_topic(page)
    settings = (await page.admin.topic_settings([topic.name])).single()
    rows = [
        (name, one, TOPIC_SETTINGS[name].doc if name in TOPIC_SETTINGS else "")
        for name, one in sorted(settings.items(), key=lambda item: (not item[1].is_own, item[0]))
    ]
    return await render_topic_page(page, "topics/configuration.html", topic, _policy_in(settings), settings=rows)


@routes.get("/topic/{topic}/validation")
async def validation(page: Page) -> Response:
    topic = await described_topic(page)
    described = (await page.admin.topic_settings([topic.name])).single()
    rows = [row for name, row in TOPIC_SETTINGS.items() if name.startswith("confluent.")]
    values = {row: described[row.name].value if row.name in described else row.default_text for row in rows}
    # An older broker returns the name of a setting that it does not know, but not its value.
    is_enabled = any(values[row] != "false" for row in (KEY_SCHEMA_VALIDATION, VALUE_SCHEMA_VALIDATION))
    brokers = TopicBrokers(page.admin, topic.name)
    ids = {one for partition in topic.partitions.values() for one in partition.replica_ids} if is_enabled else set()
    found = await optional(brokers.request(REJECTIONS_RESOURCE, dict.fromkeys(ids, ""))) or {}
    reports = {broker_id: report for broker_id, entries in sorted(found.items()) for _, report in entries}
    return await render_topic_page(
        page,
        "topics/validation.html",
        topic,
        _policy_in(described),
        settings=values,
        is_enabled=is_enabled,
        reports=reports,
        counts=sum((Counter(report["counts"]) for report in reports.values()), Counter[str]()),
        recent=sorted((one for report in reports.values() for one in report["recent"]), key=lambda one: -one["time_ms"]),
        unsupported=sorted(brokers.unsupported_ids),
        missing=sorted(ids - brokers.unsupported_ids - found.keys()),
    )
