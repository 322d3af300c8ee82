"""`odradek dlq retry`: appends a worker's records to a topic that it reads. A share group or a connector gets its own directly."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

from odradek.cli.common.cluster_command import Report, change, is_wanted, not_wanted
from odradek.cli.dlq.access import Action
from odradek.cli.dlq.arguments import add_resolving_arguments, explicit_selection_of
from odradek.cli.dlq.formats import printable, records_text
from odradek.cli.dlq.resolving import Resolving, Selected, count_selected, new_producer, outcome_report
from odradek.cli.dlq.retry_checks import checked_route
from odradek.cli.dlq.share_retry import has_whole_job, requeue
from odradek.cli.dlq.topic_scan import TopicScan, with_scan
from odradek.cli.problems import CommandFailed
from odradek.client.dead_letters.core.letter import DeadLetter, OwnerKind
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.dead_letters.core.retry_route import RetryRoute
from odradek.toolkit.dead_letters.resending import Resender
from odradek.toolkit.dead_letters.resolution import store_queue

STEP_RECORDS: Final = 1_000
FAILURES_SHOWN_MAX: Final = 20


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_resolving_arguments(parser)
    parser.add_argument("--allow-other-groups", action="store_true", help="even if they receive the records again")
    parser.add_argument("--allow-compacted", action="store_true", help="even if the records replace newer ones")


def run(options: argparse.Namespace) -> int:
    selection = explicit_selection_of(options)

    async def effect(scan: TopicScan) -> Report:
        selected = await count_selected(scan, selection)
        if selected is None:
            return outcome_report(options, None, 0, "would be retried" if options.dry_run else "retried")
        route = None
        is_share_group = selected.queue.owner.kind is OwnerKind.SHARE_GROUP
        if selected.queue.is_in_connect:
            _explain_connector_retry(selected)
        elif not is_share_group:
            route = await checked_route(scan, selected)
        if options.dry_run:
            return outcome_report(options, selected, selected.count, "would be retried")
        if not is_wanted(options, f"Retry {selected}?"):
            return not_wanted()
        resolving = Resolving(scan, selection, selected)
        if selected.queue.is_in_connect:
            await _retry_in_connect(scan, resolving)
            return resolving.report("retried")
        # A user who cannot store the outcome must fail before any record is written.
        await store_queue(scan.admin, scan.topic, selected.queue, partial(new_producer, options))
        if is_share_group:
            route = await requeue(scan, resolving, selected.queue, step_size=STEP_RECORDS)
        if route is not None:
            await _resend(options, resolving, route)
        return resolving.report("retried")

    return change(options, with_scan(options, Action.RETRY, effect))


def _explain_connector_retry(selected: Selected) -> None:
    print("note: only this connector receives the records, after any newer records with the same key", file=sys.stderr)
    if selected.being_tried_count:
        unclear = records_text(selected.being_tried_count)
        print(f"warning: a Connect worker stopped while retrying {unclear}, which may have been delivered", file=sys.stderr)


async def _resend(options: argparse.Namespace, resolving: Resolving, route: RetryRoute) -> None:
    async with new_producer(options) as producer:

        async def resend(queue: Queue, letters: Sequence[DeadLetter]) -> None:
            resender = Resender(producer, route, queue)
            try:
                await resender.send(filter(has_whole_job, letters) if queue.owner.kind is OwnerKind.SHARE_GROUP else letters)
            finally:
                resolving.done_count += resender.sent_count

        await resolving.run("retrying from", resend, step_size=STEP_RECORDS)


async def _retry_in_connect(scan: TopicScan, resolving: Resolving) -> None:
    failed_count = 0

    async def retry(queue: Queue, letters: Sequence[DeadLetter]) -> None:
        nonlocal failed_count
        ids = [letter.id for letter in letters]
        # With a slow target, one request retries only some of the records.
        while ids and not resolving.interrupted.is_set():
            outcome = await scan.connectors.change(queue.owner.name, "retry", ids)
            resolving.done_count += outcome["written"]
            ids = outcome["untried"]
            for letter_id, reason in outcome["failed"].items():
                failed_count += 1
                if failed_count <= FAILURES_SHOWN_MAX:
                    resolving.failures.append(CommandFailed(f"record {letter_id} failed again: {printable(reason)}"))

    await resolving.run("retrying from", retry, step_size=STEP_RECORDS)
    if failed_count > FAILURES_SHOWN_MAX:
        resolving.failures.append(CommandFailed(f"{records_text(failed_count)} failed again in total, and stay open"))
