"""`odradek backup list`: shows the histories in a bucket, and the times that each can restore. It reads only the listing."""

from __future__ import annotations

import argparse

from odradek.backup.histories import History, histories_in
from odradek.backup.names import point_time_text
from odradek.base.units import bytes_text
from odradek.cli.backup.bucket_options import add_bucket_arguments, backup_failures, bucket_of
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.output.table import JSON, Row

COLUMNS = ("history", "first_point", "last_point", "points", "size")
OLD_HISTORIES = "A history expires only while its service runs. Delete the folder of an earlier one when you no longer need it."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bucket_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    with backup_failures():
        histories = histories_in(bucket_of(options).objects())
    ordered = sorted(histories.values(), key=lambda history: max((name.time_ms for name in history.sizes), default=0))
    rows = [_data(history) if options.output == JSON else _row(history) for history in ordered]
    report = listing(options.output, COLUMNS, rows, none=f"{options.url} has no backup")
    if len(histories) > 1 and options.output != JSON:
        report.notes.append(OLD_HISTORIES)
    return report.show()


def _data(history: History) -> Row:
    points = history.points
    return {
        "history": history.name,
        "first_point_ms": points[0].time_ms if points else None,
        "last_point_ms": points[-1].time_ms if points else None,
        "points": len(points),
        "objects": history.objects_count,
        "size_bytes": history.size_bytes,
    }


def _row(history: History) -> Row:
    points = history.points
    return {
        "history": history.name,
        "first_point": point_time_text(points[0].time_ms) if points else None,
        "last_point": point_time_text(points[-1].time_ms) if points else None,
        "points": len(points),
        "size": bytes_text(history.size_bytes),
    }
