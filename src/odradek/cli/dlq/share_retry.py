"""Retries a share group's dead letters. They return at their offsets, and only a job that has left its topic is written again."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.errors import ExplainedError
from odradek.base.share_dlq_names import share_dlq_name
from odradek.cli.dlq.formats import records_text
from odradek.cli.dlq.resolving import Resolving, Selected
from odradek.cli.dlq.retry_checks import checked_route
from odradek.cli.dlq.topic_scan import TopicScan
from odradek.cli.problems import CommandFailed
from odradek.client.dead_letters.core.letter import DeadLetter
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.dead_letters.core.retry_route import RetryRoute
from odradek.toolkit.dead_letters.requeuing import Requeuer


def has_whole_job(letter: DeadLetter) -> bool:
    """Only the automatic DLQ of a job's own topic has its headers too."""
    origin, record = letter.origin, letter.record
    is_automatic = origin is not None and share_dlq_name(letter.owner.name, origin.topic) == letter.partition.topic
    return is_automatic and (record.key is not None or record.value is not None)


async def requeue(scan: TopicScan, resolving: Resolving, queue: Queue, *, step_size: int) -> RetryRoute | None:
    """Requeue the selected jobs that are still in their topic. Return the route for the copies of the others, if they may be written."""
    copies = Selected(queue)
    lost_count = 0

    async def step(current: Queue, letters: Sequence[DeadLetter]) -> None:
        nonlocal lost_count
        requeuer = Requeuer(scan.admin, current)
        try:
            remaining = await requeuer.requeue(letters)
        finally:
            resolving.done_count += requeuer.requeued_count
        for letter in remaining:
            if has_whole_job(letter):
                copies.add(letter)
            else:
                lost_count += 1

    await resolving.run("retrying from", step, step_size=step_size)
    is_complete = not resolving.failures
    if lost_count:
        why = "the brokers cannot deliver the original again, and the DLQ has no complete copy"
        help_line = "export what the DLQ has with `odradek dlq show -o json`, and then discard it"
        resolving.failures.append(CommandFailed(f"{records_text(lost_count)} cannot be retried", why=why, help_line=help_line))
    if not copies.count or not is_complete:
        return None
    try:
        return await checked_route(scan, copies)
    except (CommandFailed, ExplainedError) as error:
        what = f"{records_text(copies.count)} can only be retried as a new record, because the brokers cannot deliver the original again"
        help_line = (error.help_line or "").removeprefix("nothing was retried").removeprefix("; ")
        resolving.failures.append(CommandFailed(what, why=error.what, help_line=help_line))
        return None
