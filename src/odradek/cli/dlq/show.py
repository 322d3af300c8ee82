"""`odradek dlq show`: prints the open records of a DLQ, one partition after the other."""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Final

from odradek.cli.common.cluster_command import Report, perform
from odradek.cli.common.cluster_registry import add_registry_argument, registry_of
from odradek.cli.dlq.access import Action
from odradek.cli.dlq.arguments import add_connection_arguments, add_selection_arguments, selection_of
from odradek.cli.dlq.formats import records_text, rows_report, time_text
from odradek.cli.dlq.topic_scan import OpenLetter, TopicScan, with_scan
from odradek.cli.output.table import JSON, Row, json_lines
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.dead_letters.core.letter import STREAMS_PREFIX
from odradek.client.processing.core.dead_letter import HEADER_PREFIX
from odradek.config.redaction import redacted_text
from odradek.toolkit.display.record_json import envelope

COLUMNS: Final = ("id", "time", "origin", "key", "value", "error")
# A table is laid out as a whole. JSON is printed as it is read.
TABLE_ROWS: Final = 100
TABLE_ROWS_MAX: Final = 10_000
_TRACE_HEADERS: Final = (f"{HEADER_PREFIX}exception.stacktrace", f"{STREAMS_PREFIX}stacktrace")

Decode = Callable[[ConsumerRecord], ConsumerRecord]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_selection_arguments(parser)
    parser.add_argument("-n", "--limit", type=int, metavar="N", help=f"default: {TABLE_ROWS} in a table, else all")
    add_registry_argument(parser, "decodes records")
    add_connection_arguments(parser)


def run(options: argparse.Namespace) -> int:
    selection, limit, decode = selection_of(options), _limit(options), _decoder(options)

    async def report(scan: TopicScan) -> Report:
        table: list[Row] = []
        notes = await scan.expiry_notes()
        count = unclear_count = 0
        async with aclosing(scan.pages(selection)) as pages:
            async for _, found in pages:
                rows = await asyncio.to_thread(_rows, found[: limit - count], decode)
                unclear_count += sum(row["being_tried"] is True for row in rows)
                if options.output == JSON:
                    scan.progress.clear()
                    Report(json_lines(rows)).show()
                else:
                    table += ({name: row[name] for name in COLUMNS} for row in rows)
                count += len(found)
                if count > limit:
                    notes.append(f"note: showing the first {records_text(limit)}; use --limit or -o json for more")
                    break
        if unclear_count:
            notes.append(f"warning: a Connect worker stopped while retrying {records_text(unclear_count)}, which may have been delivered")
        listed = rows_report(
            options.output, COLUMNS, table, none=f"{options.topic} has no such open records", dispensable=("time", "origin")
        )
        listed.notes += notes
        return listed

    return perform(options, with_scan(options, Action.READ, report))


def _limit(options: argparse.Namespace) -> int:
    limit: int | None = options.limit
    if limit is None:
        return sys.maxsize if options.output == JSON else TABLE_ROWS
    if limit < 1 or (options.output != JSON and limit > TABLE_ROWS_MAX):
        raise CommandFailed(f"--limit must be at least 1, and for a table at most {TABLE_ROWS_MAX}", code=ExitCode.WRONG_USAGE)
    return limit


def _decoder(options: argparse.Namespace) -> Decode:
    registry = registry_of(options, is_optional=options.registry is None)
    if registry is None:
        return lambda record: record
    from odradek.serde.value_decoding import SchemaDecoder

    return SchemaDecoder(registry, lambda reason: print(f"note: {reason}", file=sys.stderr), is_expected=False).record


def _rows(found: Sequence[OpenLetter], decode: Decode) -> list[Row]:
    rows: list[Row] = []
    for queue, letter in found:
        record, (topic, partition) = letter.record, letter.partition
        headers = [header for header in letter.original_headers if not header.key.startswith(STREAMS_PREFIX)]
        original = envelope(decode(ConsumerRecord(topic, partition, record.offset, record.timestamp, record.key, record.value, headers)))
        traces = [value.decode(errors="replace") for name, value in record.headers if name in _TRACE_HEADERS and value]
        rows.append(
            {
                "id": letter.id,
                "owner": str(queue.owner),
                "time": time_text(record.timestamp),
                "origin": None if letter.origin is None else str(letter.origin),
                "key": original["key"],
                "value": original["value"],
                "headers": original["headers"],
                "kind": letter.kind,
                "stage": letter.stage,
                "error": letter.error,
                "traceback": redacted_text(traces[-1]) if traces else None,
                "being_tried": queue.is_being_tried(letter),
            }
        )
    return rows
