"""The list of topics, a topic's partitions, consumers and configuration, and the actions that change topics."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from starlette.responses import Response

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import BrokerError, NewTopic, TopicPartition
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription
from odradek.config.topic.settings import KEY_SCHEMA_VALIDATION, VALUE_SCHEMA_VALIDATION
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.console.cluster.platform_topics import platform_topics
from odradek.console.cluster.usage import protected_failure, usage_of
from odradek.console.errors import Failure
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.view.charts import line_chart
from odradek.console.view.formats import counted
from odradek.health.sample import optional
from odradek.protocol.tracing import REJECTIONS_RESOURCE
from odradek.services.core.usage import LIFETIME_SETTINGS
from odradek.toolkit.tracing.calls import TopicBrokers
from odradek.web.service_topics import alteration_problem

routes: Final = Routes()

OFFSETS_TIMEOUT_S: Final = 3
PARTITIONS_PER_PAGE: Final = 100
# How long to wait for the brokers to learn of a change, so that the next page shows it.
PROPAGATION_S: Final = 3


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
        "topics/list.html", topics=shown, counts=counts, settings=settings.done if settings else {}, hidden=len(matching) - len(listed)
    )


async def described_topic(page: Page) -> TopicDescription:
    """The topic in the page's path. Raises an error if it does not exist or the user may not describe it."""
    name = page.request.path_params["topic"]
    topic = (await page.admin.describe_topics([name[:1_000]])).topics.get(name)
    if topic is None or topic.error_code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
        raise Failure(f"The topic {name} does not exist", "It may have been deleted.", status=404)
    if topic.error_code != ErrorCode.NONE:
        raise BrokerError(topic.error_code)
    return topic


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
    return page.render("topics/partitions.html", topic=topic, partitions=shown, sample=sample, starts=starts, ends=ends, chart=throughput)


@routes.get("/topic/{topic}/consumers")
async def consumers(page: Page) -> Response:
    topic, sample = await described_topic(page), await page.access.monitor.recent()
    groups = [group for group in sample.groups.values() if topic.name in group.lag_by_topic]
    usage = await optional(usage_of(page.access))
    purposes = sorted({use.purpose for use in usage.of(topic.name)}) if usage else []
    return page.render("topics/consumers.html", topic=topic, groups=page.sliced(groups), purposes=purposes)


@routes.get("/topic/{topic}/configuration")
async def configuration(page: Page) -> Response:
    topic = await described_topic(page)
    settings = (await page.admin.topic_settings([topic.name])).single()
    rows = [
        (name, one, TOPIC_SETTINGS[name].doc if name in TOPIC_SETTINGS else "")
        for name, one in sorted(settings.items(), key=lambda item: (not item[1].is_own, item[0]))
    ]
    return page.render("topics/configuration.html", topic=topic, settings=rows)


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
    return page.render(
        "topics/validation.html",
        topic=topic,
        settings=values,
        is_enabled=is_enabled,
        reports=reports,
        counts=sum((Counter(report["counts"]) for report in reports.values()), Counter[str]()),
        recent=sorted((one for report in reports.values() for one in report["recent"]), key=lambda one: -one["time_ms"]),
        unsupported=sorted(brokers.unsupported_ids),
        missing=sorted(ids - brokers.unsupported_ids - found.keys()),
    )


@routes.action("/topics/create")
def create(page: Page) -> Change:
    form = page.form
    name = form.required("name").strip()
    count, factor = form.integer("partitions", 1), form.integer("replication_factor", 1, 2**15 - 1)
    settings = {key: value for key, value in form.with_prefix("set.").items() if value} | form.assignments("settings")

    async def run() -> str:
        new = NewTopic(partition_count=count or -1, replication_factor=factor or -1, settings=settings)
        (await page.admin.create_topics({name: new})).single()
        await _propagated(page, name, lambda topic: bool(topic.partitions))
        return f"Created the topic {name}."

    words = [*option("--partitions", count), *option("--replication-factor", factor), *_set_options(settings)]
    return Change(
        command=page.command("topic", "create", name, *words),
        audit=("CREATE", "TOPIC", name),
        run=run,
        next_url=page.url("topic", name, "records"),
    )


@routes.action("/topic/{topic}/configure")
def configure(page: Page) -> Change:
    name, setting = page.request.path_params["topic"], page.form.required("setting").strip()
    value = None if page.form.flag("revert") else page.form.text("value")
    words = ["--unset", setting] if value is None else _set_options({setting: value})
    command = page.command("topic", "alter", name, *words)

    async def run() -> str:
        if setting in LIFETIME_SETTINGS:
            await _check_alteration(page, name, command, settings={setting: value})
        (await page.admin.alter_topic_settings([name], {setting: value})).single()
        return f"Reverted {setting} of {name} to the default." if value is None else f"Set {setting} of {name}."

    return Change(command=command, audit=("ALTER_CONFIGS", "TOPIC", name), run=run)


@routes.action("/topic/{topic}/grow")
def grow(page: Page) -> Change:
    name, count = page.request.path_params["topic"], page.form.required_integer("partitions", 1)
    command = page.command("topic", "grow", name, count)

    async def run() -> str:
        await _check_alteration(page, name, command, settings={}, partitions=count)
        (await page.admin.add_partitions({name: count})).single()
        await _propagated(page, name, lambda topic: len(topic.partitions) >= count)
        return f"{name} now has {counted(count, 'partition')}."

    return Change(command=command, audit=("ALTER", "TOPIC", name), run=run)


@routes.action("/topic/{topic}/truncate")
def truncate(page: Page) -> Change:
    name, index = page.request.path_params["topic"], page.form.integer("partition")
    before = None if index is None else page.form.integer("before_offset", 0, 2**63 - 1)
    target = name if index is None else f"{name}:{index}"
    command = page.command("topic", "truncate", target, *option("--before", before))

    async def run() -> str:
        topic = await described_topic(page)
        await _check_removal(page, name, command)
        if index is not None and index not in topic.partitions:
            raise Failure(f"{name} has no partition {index}")
        indexes = topic.partitions if index is None else [index]
        outcomes = await page.admin.delete_records({TopicPartition(name, one): -1 if before is None else before for one in indexes})
        if outcomes.done and outcomes.refused:
            reason = next(iter(outcomes.refused.values()))
            raise Failure(f"Only {len(outcomes.done)} of {len(indexes)} partitions were truncated", str(reason))
        outcomes.all()
        return f"Truncated {counted(len(indexes), 'partition')} of {name}."

    if index is None and page.form.text("before_offset"):
        raise Failure("An offset needs a partition")
    return Change(command=command, audit=("DELETE_RECORDS", "TOPIC", name), run=run, confirm=name)


@routes.action("/topic/{topic}/delete")
def delete(page: Page) -> Change:
    name = page.request.path_params["topic"]
    command = page.command("topic", "delete", name)

    async def run() -> str:
        await _check_removal(page, name, command)
        (await page.admin.delete_topics([name])).single()
        await _propagated(page, name, lambda topic: not topic.partitions)
        return f"Deleted the topic {name}."

    return Change(command=command, audit=("DELETE", "TOPIC", name), run=run, confirm=name, next_url=page.url("topics"))


async def _check_removal(page: Page, name: str, command: str) -> None:
    if use := (await usage_of(page.access, [name])).protection(name):
        raise protected_failure(name, use, command)


async def _check_alteration(page: Page, name: str, command: str, settings: Mapping[str, str | None], partitions: int | None = None) -> None:
    use = (await usage_of(page.access, [name])).protection(name)
    if use is not None and (problem := await alteration_problem(page.admin, name, use, partitions, settings)):
        raise protected_failure(name, use, command, problem)


def _set_options(settings: Mapping[str, str]) -> list[str]:
    return [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]


async def _propagated(page: Page, name: str, is_visible: Callable[[TopicDescription], bool]) -> None:
    for _ in range(PROPAGATION_S * 10):
        found = await optional(page.access.admin.describe_topics([name]))
        if found is None or found.topics[name].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED or is_visible(found.topics[name]):
            return
        await asyncio.sleep(0.1)
