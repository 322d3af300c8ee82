"""Lists, retries and discards the dead letters of workers (`Consumer.process`), and of share groups."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from starlette.responses import Response

from odradek.base.errors import ExplainedError
from odradek.client import ClientError, ConsumerRecord, TopicPartition
from odradek.client.dead_letters.core.letter import DeadLetter, OwnerKind
from odradek.client.dead_letters.core.retry_route import GroupTopics, RetryRoute
from odradek.client.dead_letters.retention import read_expiry, visible_settings
from odradek.console.dead_letters.backlog import LETTER_BYTES_MAX, Backlog, read_backlog
from odradek.console.errors import Failure
from odradek.console.http.effects import Effect
from odradek.console.http.page import Change, Page, Routes, command_line
from odradek.console.pages.topics import described_topic
from odradek.console.records.values import Decoder, Row
from odradek.console.redaction import redacted_value
from odradek.console.view.formats import counted
from odradek.health.group_names import group_label
from odradek.health.sample import Sample
from odradek.toolkit.dead_letters.counter import COUNT_WAIT_S
from odradek.toolkit.dead_letters.requeuing import Requeuer
from odradek.toolkit.dead_letters.resending import Resender, reject_followed_tables
from odradek.toolkit.dead_letters.resolution import read_queue, state_group, store_queue

routes: Final = Routes()

# The cluster and the group of each change in progress.
_CHANGING: Final[set[tuple[str, str]]] = set()


@routes.get("/topic/{topic}/dead-letters")
async def dead_letter_list(page: Page) -> Response:
    group_id = page.query.required("group")
    backlog = await _backlog(page, group_id)
    topic = backlog.topic
    # The backlog has marked the records of other groups in its queue, so the counter gets the stored one.
    queue = await read_queue(page.admin, topic, backlog.queue.owner)
    return page.render(
        "records/dead_letters.html",
        topic=topic,
        group_id=group_id,
        backlog=backlog,
        count=await page.access.dead_letters.counter.count(page.admin, topic, queue, wait_s=COUNT_WAIT_S),
        expiry=await read_expiry(page.admin, topic.name),
        rows=await asyncio.to_thread(_rows, Decoder(page.access.registry, "auto"), backlog.letters),
        show_command=command_line("dlq", "show", topic.name, "--owner", str(queue.owner)),
    )


def _rows(decoder: Decoder, letters: Sequence[DeadLetter]) -> list[Row]:
    rows = []
    for letter in letters:
        partition, record = letter.partition, letter.record
        value = redacted_value(record.key, record.value)
        shown = ConsumerRecord(partition.topic, partition.partition, record.offset, record.timestamp, record.key, value, record.headers)
        rows.append(decoder.row(shown))
    return rows


def _route(sample: Sample, backlog: Backlog) -> RetryRoute:
    groups = {name: GroupTopics(group.subscribed, frozenset(group.lag_by_topic)) for name, group in sample.groups.items()}
    return RetryRoute(backlog.topic.name, backlog.queue.owner.name, groups)


def _origins(letters: Sequence[DeadLetter]) -> set[TopicPartition]:
    return {TopicPartition(letter.origin.topic, letter.origin.partition) for letter in letters if letter.origin is not None}


def _targets(route: RetryRoute, letters: Sequence[DeadLetter]) -> list[str]:
    return sorted({route.target(origin.topic) for origin in _origins(letters)})


async def _backlog(page: Page, group_id: str) -> Backlog:
    topic, sample = await described_topic(page), await page.access.monitor.recent()
    return await read_backlog(page.admin, topic, await page.access.dead_letters.owner(page.admin, sample, topic, group_id))


@routes.action("/topic/{topic}/dead-letters/retry")
def retry(page: Page) -> Change:
    group_id = page.query.required("group")
    agreed_targets: list[str] = []

    async def plan() -> Effect:
        backlog, letters = await _chosen(page, group_id)
        title, rows = f"This retries {counted(len(letters), 'dead letter')} of {group_id}", list(map(_row_text, letters))
        if backlog.queue.owner.kind is OwnerKind.SHARE_GROUP:
            lines = ["The jobs return to this group's queue, at their original offsets. No other group receives them again."]
            return Effect(title=title, lines=lines, rows=rows, verb="Retry", basis=_basis(backlog, letters))
        sample = await page.access.monitor.current()
        route = _route(sample, backlog)
        agreed_targets[:] = await _checked_targets(page, sample, route, letters)
        risks = await _risks(page, route, agreed_targets)
        lines = [f"The originals are appended to {', '.join(agreed_targets)}, after any newer records of the same key.", *risks]
        basis = (_basis(backlog, letters), lines)
        return Effect(title=title, lines=lines, rows=rows, verb="Retry", basis=basis, confirm=group_id if risks else None)

    async def run() -> str:
        with _only_change(page, group_id):
            # Another request may have resolved some of them since the plan.
            backlog, letters = await _chosen(page, group_id)
            if backlog.queue.owner.kind is OwnerKind.SHARE_GROUP:
                return await _requeue(page, backlog, letters)
            route = _route(await page.access.monitor.recent(), backlog)
            if _targets(route, letters) != agreed_targets:
                raise Failure("The group's topics have changed", "Nothing was retried. Reload the page.", status=409)
            # A user who cannot store the outcome must fail before any record is written.
            await _store(page, backlog)
            await _resend(page, route, backlog, letters)
        return f"Sent {counted(len(letters), 'record')} to {', '.join(agreed_targets)}. A record that fails again returns to this list."

    return Change(command="", audit=("RETRY", "TOPIC", page.request.path_params["topic"]), plan=plan, run=run)


@routes.action("/topic/{topic}/dead-letters/discard")
def discard(page: Page) -> Change:
    group_id = page.query.required("group")

    async def plan() -> Effect:
        backlog, letters = await _chosen(page, group_id)
        return Effect(
            title=f"This discards {counted(len(letters), 'dead letter')} of {group_id}",
            lines=["They are never processed. They stay in the topic until odradek dlq purge or its retention deletes them."],
            rows=list(map(_row_text, letters)),
            verb="Discard",
            basis=_basis(backlog, letters),
            confirm=group_id,
        )

    async def run() -> str:
        with _only_change(page, group_id):
            backlog, letters = await _chosen(page, group_id)
            for letter in letters:
                backlog.queue.resolve(letter)
            await _store(page, backlog)
        await page.access.monitor.current()
        return f"Discarded {counted(len(letters), 'dead letter')}."

    return Change(command="", audit=("DISCARD", "TOPIC", page.request.path_params["topic"]), plan=plan, run=run)


def _row_text(letter: DeadLetter) -> str:
    return f"{letter.origin or letter.id}: {letter.error}"


def _basis(backlog: Backlog, letters: Sequence[DeadLetter]) -> object:
    return backlog.topic.topic_id, backlog.queue.owner, [letter.id for letter in letters]


async def _risks(page: Page, route: RetryRoute, targets: Sequence[str]) -> list[str]:
    """The consequences for which `odradek dlq retry` needs an option."""
    risks = []
    if readers := sorted(map(group_label, route.other_readers(targets))):
        risks.append(f"Other groups receive the records a second time: {', '.join(readers)}.")
    for target in targets:
        settings = await visible_settings(page.admin, target)
        if settings is None:
            risks.append(f"If {target} is compacted, the records replace those newer ones.")
        elif "compact" in (settings.get("cleanup.policy") or ""):
            risks.append(f"The records replace those newer ones, because {target} is compacted.")
    if risks and route.retry_topic not in targets:
        risks.append(f"To avoid that, create the topic {route.retry_topic} and add it to the group's subscription.")
    return risks


@contextmanager
def _only_change(page: Page, group_id: str) -> Iterator[None]:
    key = page.cluster.name, group_id
    if key in _CHANGING:
        raise Failure("These dead letters are being changed by another request", "Reload the page.", status=409)
    _CHANGING.add(key)
    try:
        yield
    finally:
        _CHANGING.remove(key)


async def _chosen(page: Page, group_id: str) -> tuple[Backlog, list[DeadLetter]]:
    ids = set(page.form.required("records").split(","))
    backlog = await _backlog(page, group_id)
    letters = [letter for letter in backlog.letters if letter.id in ids]
    if len(letters) < len(ids):
        raise Failure("The list of dead letters has changed", "Nothing was done. Reload the page.", status=409)
    return backlog, letters


async def _checked_targets(page: Page, sample: Sample, route: RetryRoute, letters: Sequence[DeadLetter]) -> list[str]:
    if any(letter.origin is None for letter in letters):
        raise Failure("A dead letter has no headers with its origin", "Nothing was retried. It can only be discarded.", status=409)
    origins = _origins(letters)
    targets = _targets(route, letters)
    try:
        route.check(origins, sample.cluster.topics)
        await reject_followed_tables(page.admin, route, targets)
    except ExplainedError as error:
        raise Failure("The dead letters cannot be retried", f"{error.what}; {error.help_line}.", status=409) from error
    return targets


async def _store(page: Page, backlog: Backlog) -> None:
    await store_queue(page.admin, backlog.topic, backlog.queue, partial(page.access.producer, LETTER_BYTES_MAX))


async def _resend(page: Page, route: RetryRoute, backlog: Backlog, letters: Sequence[DeadLetter]) -> None:
    # The original may have fitted its topic only with compression.
    async with page.access.producer(LETTER_BYTES_MAX, compression="gzip") as producer:
        resender = Resender(producer, route, backlog.queue)
        try:
            await resender.send(letters)
        except ClientError as error:
            if not resender.sent_count:
                raise
            raise Failure(f"Only {resender.sent_count} of {len(letters)} records were sent", str(error)) from error
        finally:
            if resender.sent_count:
                await _store_sent(page, backlog, resender.sent_count)


async def _requeue(page: Page, backlog: Backlog, letters: Sequence[DeadLetter]) -> str:
    # A user who cannot store the outcome must fail before any job is requeued.
    await _store(page, backlog)
    requeuer = Requeuer(page.admin, backlog.queue)
    try:
        remaining = await requeuer.requeue(letters)
    except ExplainedError as error:
        raise Failure("The dead letters cannot be retried", f"{error.what}; {error.help_line}.", status=409) from error
    finally:
        if requeuer.requeued_count:
            await _store_sent(page, backlog, requeuer.requeued_count)
    if remaining:
        detail = "The brokers cannot deliver the other originals again. `odradek dlq retry` can write their copies to the topic."
        raise Failure(f"Only {requeuer.requeued_count} of {len(letters)} jobs were returned to the queue", detail, status=409)
    return f"Returned {counted(len(letters), 'job')} to the queue. A job that fails again returns to this list."


async def _store_sent(page: Page, backlog: Backlog, sent_count: int) -> None:
    try:
        await _store(page, backlog)
    except ClientError as error:
        group_id = state_group(backlog.topic.name, backlog.queue.owner)
        detail = f"Discard them, because another retry would repeat them. The commit of {group_id} failed: {error}"
        raise Failure(f"Sent {counted(sent_count, 'record')}, but could not update the list", detail, status=503) from error
    # The counts on other pages need a sample that has the new group.
    await page.access.monitor.current()
