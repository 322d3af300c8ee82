"""`odradek dlq list`: prints one row for each owner of each DLQ topic."""

from __future__ import annotations

import argparse
from collections import defaultdict
from contextlib import aclosing
from typing import Final

from odradek.cli.common.cluster_command import Report, add_watch_argument, failed, look
from odradek.cli.dlq.access import Action, NeededAccess
from odradek.cli.dlq.arguments import add_connection_arguments
from odradek.cli.dlq.connectors import Connectors
from odradek.cli.dlq.formats import rows_report, time_text
from odradek.cli.dlq.topic_scan import TopicScan, start_scan
from odradek.cli.output.table import Row
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.dead_letters.core.letter import UNKNOWN_OWNER, Owner
from odradek.client.dead_letters.core.summary import Summary
from odradek.client.errors import ClientError
from odradek.client.grants import is_denial
from odradek.toolkit.dead_letters.discovery import likely_topics, newest_ranges, readable_topics
from odradek.toolkit.dead_letters.reading import read_pages, stored_ranges

COLUMNS: Final = ("topic", "owner", "open", "error_kinds", "oldest")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "topics", nargs="*", metavar="TOPIC", help="default: connectors' DLQs, and names with dlq, dlt, dead, fail or error"
    )
    add_connection_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        connectors = Connectors(admin, options)
        rows: list[Row] = []
        notes: list[str] = []
        failures: list[CommandFailed] = []
        for name in options.topics or await _discover(admin, connectors, failures):
            access = NeededAccess(options, name, Action.READ)
            try:
                scan = await start_scan(admin, options, name, access, connectors)
                expiry_notes = await scan.expiry_notes()
                rows += await _rows(scan, expires=bool(expiry_notes))
                notes += expiry_notes
            except CommandFailed as failure:
                failures.append(CommandFailed(f"{name}: {failure.what}", why=failure.why, help_line=failure.help_line))
            except ClientError as error:
                if len(options.topics) == 1:
                    raise access.failure(error) from error
                failures.append(failed(name, error, access.failure(error).help_line if is_denial(error) else None))
        listed = rows_report(options.output, COLUMNS, rows, none="no dead letters were found; name the topic if its name is unusual")
        return Report(listed.lines, failures, done_count=len(rows), notes=[*(() if failures else listed.notes), *notes])

    return look(options, report)


async def _discover(admin: AdminClient, connectors: Connectors, failures: list[CommandFailed]) -> list[str]:
    topics = (await admin.describe_topics(None)).topics
    names = set()
    try:
        names = set((await connectors.dlq_topics()).values()) & topics.keys()
    except CommandFailed as failure:
        failures.append(failure)
    for name in await readable_topics(admin, likely_topics(topics)):
        try:
            if name not in names and await _has_dead_letters(admin, topics[name]):
                names.add(name)
        except ClientError as error:
            failures.append(failed(name, error))
    return sorted(names)


async def _has_dead_letters(admin: AdminClient, topic: TopicDescription) -> bool:
    async with aclosing(read_pages(admin, newest_ranges(await stored_ranges(admin, topic)))) as pages:
        async for page in pages:
            if any(letter.owner != UNKNOWN_OWNER for letter in page.letters):
                return True
    return False


async def _rows(scan: TopicScan, *, expires: bool) -> list[Row]:
    summaries: defaultdict[Owner, Summary] = defaultdict(Summary)
    async for _, found in scan.pages():
        for queue, letter in found:
            summaries[queue.owner].add(letter)
    return [
        {
            "topic": scan.topic.name,
            "owner": str(owner),
            "open": summaries[owner].total,
            "error_kinds": len(summaries[owner].errors),
            "oldest": time_text(summaries[owner].oldest_ms),
            "expires": expires,
        }
        for owner in sorted(scan.queues)
    ]
