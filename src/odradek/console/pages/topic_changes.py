"""The actions that create, change, truncate and delete topics. Those that can lose records show how many first."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import NewTopic, TopicPartition
from odradek.client.connection.core.cluster import TopicDescription
from odradek.config.topic.setting_units import in_words, without_unit
from odradek.console.cluster.usage import protected_failure, usage_of
from odradek.console.errors import Failure
from odradek.console.http.effects import Effect, require_unchanged
from odradek.console.http.fields import INT64_MAX
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.pages.topics import compacted_policy, described_topic
from odradek.console.view.formats import counted, sentence
from odradek.health.group_names import group_label
from odradek.health.sample import optional
from odradek.services.core.usage import LIFETIME_SETTINGS, POLICY
from odradek.toolkit.topic_losses import COUNT_TIMEOUT_S, affects_cleanup, alteration_losses, record_counts
from odradek.web.service_topics import alteration_problem

routes: Final = Routes()

# How long to wait for the brokers to learn of a change, so that the next page shows it.
PROPAGATION_S: Final = 3


@routes.action("/topics/create")
def create(page: Page) -> Change:
    form = page.form
    name = form.name("name")
    count, factor = form.integer("partitions", 1), form.integer("replication_factor", 1, 2**15 - 1)
    typed = {key: value for key, value in form.with_prefix("set.").items() if value} | form.assignments("settings")
    settings = {key: _broker_value(page, key, value) for key, value in typed.items()}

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
    name, setting = page.request.path_params["topic"], page.form.name("setting")
    value = None if page.form.flag("revert") else _broker_value(page, setting, page.form.text("value"))
    words = ["--unset", setting] if value is None else _set_options({setting: value})
    command = page.command("topic", "alter", name, *words)
    new_text = "the cluster's default" if value is None else in_words(setting, value) or "nothing"
    transition = ""

    async def plan() -> Effect | None:
        nonlocal transition
        topic = await described_topic(page)
        if setting in LIFETIME_SETTINGS:
            await _check_alteration(page, name, command, settings={setting: value})
        (await page.admin.alter_topic_settings([name], {setting: value}, is_dry_run=True)).single()
        current = (await page.admin.topic_settings([name])).single().get(setting)
        old = "" if current is None else current.value or ""
        if current is not None:
            require_unchanged(page.form, old, setting)
        transition = f"{setting} of {name} from {in_words(setting, old) or 'nothing'} to {new_text}"
        if not affects_cleanup([setting]):
            return None
        losses = await alteration_losses(page.admin, topic, {setting: value}, timeout_s=COUNT_TIMEOUT_S)
        return Effect(
            title=f"This changes {transition}",
            lines=[sentence(loss) for loss in losses] or ["No existing record is deleted now."],
            verb="Change the setting",
            basis=(topic.topic_id, old, len(losses)),
            confirm=name if losses else None,
        )

    async def run() -> str:
        (await page.admin.alter_topic_settings([name], {setting: value})).single()
        return f"Changed {transition}."

    return Change(command=command, audit=("ALTER_CONFIGS", "TOPIC", name), plan=plan, run=run)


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
    """Deletes the records that the effect has counted, and none that arrive after it."""
    name, index = page.request.path_params["topic"], page.form.integer("partition")
    before = None if index is None else page.form.integer("before_offset", 0, INT64_MAX)
    target = name if index is None else f"{name}:{index}"
    command = page.command("topic", "truncate", target, *option("--before", before))
    offsets: dict[TopicPartition, int] = {}
    count = 0

    async def plan() -> Effect:
        nonlocal offsets, count
        topic = await described_topic(page)
        users = await _checked_users(page, name, command)
        await _reject_compacted(page, name)
        if index is not None and index not in topic.partitions:
            raise Failure(f"{name} has no partition {index}")
        partitions = [TopicPartition(name, number) for number in (sorted(topic.partitions) if index is None else [index])]
        starts = (await page.admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=COUNT_TIMEOUT_S)).all()
        offsets = await _new_starts(page, partitions, before)
        count = sum(max(offsets[partition] - starts[partition], 0) for partition in partitions)
        listed = [offsets[partition] for partition in partitions]
        return Effect(
            title=f"This deletes up to {counted(count, 'record')} in {counted(len(partitions), 'partition')} permanently",
            lines=users,
            verb="Delete records",
            basis=(topic.topic_id, listed),
            confirm=name,
            fields={"offsets": ",".join(map(str, listed))},
        )

    async def run() -> str:
        outcomes = await page.admin.delete_records(offsets)
        if outcomes.done and outcomes.refused:
            reason = next(iter(outcomes.refused.values()))
            raise Failure(f"Only {len(outcomes.done)} of {len(offsets)} partitions were truncated", str(reason))
        outcomes.all()
        return f"Truncated {counted(len(offsets), 'partition')} of {name}, which deleted up to {counted(count, 'record')}."

    if index is None and page.form.text("before_offset"):
        raise Failure("An offset needs a partition")
    return Change(command=command, audit=("DELETE_RECORDS", "TOPIC", name), plan=plan, run=run)


async def _new_starts(page: Page, partitions: Sequence[TopicPartition], before: int | None) -> dict[TopicPartition, int]:
    ends = (await page.admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=COUNT_TIMEOUT_S)).all()
    if before is not None:
        (partition,) = partitions
        if before > ends[partition]:
            raise Failure(f"Partition {partition.partition} ends at offset {ends[partition]:,}", "Enter that offset or a lower one.")
        return {partition: before}
    shown = [int(text) for text in page.form.text("offsets").split(",") if text.isdecimal() and len(text) < 20]
    if "reviewed" not in page.form or len(shown) != len(partitions):
        return dict(ends)
    return {partition: min(offset, ends[partition]) for partition, offset in zip(partitions, shown, strict=True)}


async def _reject_compacted(page: Page, name: str) -> None:
    if policy := await compacted_policy(page, name):
        detail = f"Its {POLICY} is {policy}. Delete a key with a tombstone, or change the policy to compact,delete first."
        raise Failure("A compacted topic cannot be truncated", detail, status=409)


@routes.action("/topic/{topic}/delete")
def delete(page: Page) -> Change:
    name = page.request.path_params["topic"]
    command = page.command("topic", "delete", name)

    async def plan() -> Effect:
        topic = await described_topic(page)
        users = await _checked_users(page, name, command)
        # A topic with an offline partition can be deleted too.
        counts = await optional(record_counts(page.admin, [topic], timeout_s=COUNT_TIMEOUT_S))
        records = "an unknown number of records" if counts is None else f"up to {counted(counts[name], 'record')}"
        return Effect(
            title=f"This deletes {name} and {records} permanently",
            lines=users,
            verb="Delete topic",
            basis=(topic.topic_id, counts == {name: 0}),
            confirm=name,
        )

    async def run() -> str:
        (await page.admin.delete_topics([name])).single()
        await _propagated(page, name, lambda topic: not topic.partitions)
        return f"Deleted the topic {name}."

    return Change(command=command, audit=("DELETE", "TOPIC", name), plan=plan, run=run, next_url=page.url("topics"))


async def _checked_users(page: Page, name: str, command: str) -> list[str]:
    """Sentences on the services and groups that use the topic. Raises Failure if it has a service's state."""
    usage, sample = await asyncio.gather(usage_of(page.access, [name]), page.access.monitor.recent())
    if use := usage.protection(name):
        raise protected_failure(name, use, command)
    lines = sorted({f"It {use.purpose}." for use in usage.of(name)})
    if readers := sorted(group_label(group_id) for group_id, group in sample.groups.items() if name in group.topics):
        lines.append(f"It is read by {', '.join(readers)}.")
    return lines


async def _check_alteration(page: Page, name: str, command: str, settings: Mapping[str, str | None], partitions: int | None = None) -> None:
    use = (await usage_of(page.access, [name])).protection(name)
    if use is not None and (problem := await alteration_problem(page.admin, name, use, partitions, settings)):
        raise protected_failure(name, use, command, problem)


def _broker_value(page: Page, setting: str, text: str) -> str:
    try:
        return without_unit(setting, text)
    except ValueError as error:
        if page.form.is_draft:
            return text
        raise Failure(f"The value of {setting} is invalid", f"{error}.") from None


def _set_options(settings: Mapping[str, str]) -> list[str]:
    return [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]


async def _propagated(page: Page, name: str, is_visible: Callable[[TopicDescription], bool]) -> None:
    for _ in range(PROPAGATION_S * 10):
        found = await optional(page.access.admin.describe_topics([name]))
        if found is None or found.topics[name].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED or is_visible(found.topics[name]):
            return
        await asyncio.sleep(0.1)
