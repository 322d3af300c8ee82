"""`odradek dlq errors`: counts the open records of a DLQ by the kind of their error."""

from __future__ import annotations

import argparse
from collections import defaultdict
from typing import Final

from odradek.cli.common.cluster_command import Report, add_watch_argument, look
from odradek.cli.dlq.access import Action
from odradek.cli.dlq.arguments import add_connection_arguments, add_selection_arguments, selection_of
from odradek.cli.dlq.formats import rows_report, time_text
from odradek.cli.dlq.topic_scan import TopicScan, with_scan
from odradek.client.dead_letters.core.letter import Owner
from odradek.client.dead_letters.core.summary import Summary

COLUMNS: Final = ("kind", "records", "owner", "newest", "error")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_selection_arguments(parser)
    add_connection_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    selection = selection_of(options)

    async def report(scan: TopicScan) -> Report:
        summaries: defaultdict[Owner, Summary] = defaultdict(Summary)
        async for _, found in scan.pages(selection):
            for queue, letter in found:
                summaries[queue.owner].add(letter)
        rows = [
            {
                "kind": counted.kind,
                "records": counted.count,
                "owner": str(owner),
                "stage": counted.stage,
                "oldest": time_text(counted.oldest_ms),
                "newest": time_text(counted.newest_ms),
                "error": counted.error,
            }
            for owner in sorted(summaries)
            for counted in summaries[owner].errors
        ]
        listed = rows_report(
            options.output, COLUMNS, rows, none=f"{options.topic} has no such open records", dispensable=("newest", "owner")
        )
        listed.notes += await scan.expiry_notes()
        return listed

    return look(options, with_scan(options, Action.READ, report))
