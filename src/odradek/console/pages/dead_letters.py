"""Lists, retries and discards the dead letters of workers (`Consumer.process`), and those in share groups' automatic DLQs."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from starlette.responses import Response

from odradek.base.errors import ExplainedError
from odradek.base.share_dlq_names import is_share_dlq
from odradek.client import ClientError, ConsumerRecord, TopicPartition
from odradek.client.dead_letters.core.letter import DeadLetter
from odradek.client.dead_letters.core.retry_route import GroupTopics, RetryRoute
from odradek.client.dead_letters.retention import read_expiry
from odradek.console.dead_letters.backlog import LETTER_BYTES_MAX, Backlog, read_backlog
from odradek.console.dead_letters.counter import COUNT_WAIT_S
from odradek.console.errors import Failure
from odradek.console.http.page import Change, Page, Routes, command_line
from odradek.console.pages.topics import described_topic
from odradek.console.records.values import Decoder, Row
from odradek.console.redaction import redacted_value
from odradek.console.view.formats import counted
from odradek.health.group_names import group_label
from odradek.health.sample import Sample
from odradek.toolkit.dead_letters.requeuing import Requeuer
from odradek.toolkit.dead_letters.resending import Resender, reject_followed_tables
from odradek.toolkit.dead_letters.resolution import read_queue, state_group, store_queue

routes: Final = Routes()

# The cluster and the group of each change in progress.
_CHANGING: Final[set[tuple[str, str]]] = set()


@routes.get("/topic/{topic}/dead-letters")
async def dead_letter_list(page: Page) -> Response:
    topic, group_id = await described_topic(page), page.query.required("group")
    backlog = await read_backlog(page.admin, topic, group_id)
    # The backlog has marked the records of other groups in its queue, so the counter gets the stored one.
    queue = await read_queue(page.admin, topic, backlog.queue.owner)
    route = _route(await page.access.monitor.recent(), backlog)
    targets = sorted({route.target(origin.topic) for origin in _origins(backlog.letters)})
    return page.render(
        "records/dead_letters.html",
        topic=topic,
        group_id=group_id,
        backlog=backlog,
        count=await page.access.dead_letters.counter.count(page.admin, topic, queue, wait_s=COUNT_WAIT_S),
        expiry=await read_expiry(page.admin, topic.name),
        rows=await asyncio.to_thread(_rows, Decoder(page.access.registry, "auto"), backlog.letters),
        targets=targets,
        other_readers=_other_readers(route, targets),
        retry_topic=route.retry_topic,
        is_share_group=is_share_dlq(topic.name),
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


def _other_readers(route: RetryRoute, targets: Collection[str]) -> list[str]:
    return sorted(map(group_label, route.other_readers(targets)))


@routes.action("/topic/{topic}/dead-letters/retry")
def retry(page: Page) -> Change:
    group_id = page.query.required("group")

    async def run() -> str:
        with _only_change(page, group_id):
            backlog, letters = await _chosen(page, group_id)
            if is_share_dlq(backlog.topic.name):
                return await _requeue(page, backlog, letters)
            sample = await page.access.monitor.current()
            route = _route(sample, backlog)
            targets = await _checked_targets(page, sample, route, letters)
            # A user who cannot store the outcome must fail before any record is written.
            await _store(page, backlog)
            await _resend(page, route, backlog, letters)
        return f"Sent {counted(len(letters), 'record')} to {', '.join(targets)}. A record that fails again returns to this list."

    return Change(command="", audit=("RETRY", "TOPIC", page.request.path_params["topic"]), run=run)


@routes.action("/topic/{topic}/dead-letters/discard")
def discard(page: Page) -> Change:
    group_id = page.query.required("group")

    async def run() -> str:
        with _only_change(page, group_id):
            backlog, letters = await _chosen(page, group_id)
            for letter in letters:
                backlog.queue.resolve(letter)
            await _store(page, backlog)
        await page.access.monitor.current()
        return f"Discarded {counted(len(letters), 'dead letter')}."

    return Change(command="", audit=("DISCARD", "TOPIC", page.request.path_params["topic"]), run=run, confirm=group_id)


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
    backlog = await read_backlog(page.admin, await described_topic(page), group_id)
    letters = [letter for letter in backlog.letters if letter.id in ids]
    if len(letters) < len(ids):
        raise Failure("The list of dead letters has changed", "Nothing was done. Reload the page.", status=409)
    return backlog, letters


async def _checked_targets(page: Page, sample: Sample, route: RetryRoute, letters: Sequence[DeadLetter]) -> list[str]:
    if any(letter.origin is None for letter in letters):
        raise Failure("A dead letter has no headers with its origin", "Nothing was retried. It can only be discarded.", status=409)
    origins = _origins(letters)
    targets = sorted({route.target(origin.topic) for origin in origins})
    try:
        route.check(origins, sample.cluster.topics)
        await reject_followed_tables(page.admin, route, targets)
    except ExplainedError as error:
        raise Failure("The dead letters cannot be retried", f"{error.what}; {error.help_line}.", status=409) from error
    readers = _other_readers(route, targets)
    if readers and not page.form.flag("repeat"):
        detail = f"Nothing was retried. Reload the page to confirm this for {', '.join(readers)}."
        raise Failure("Other groups would receive the records a second time", detail, status=409)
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
