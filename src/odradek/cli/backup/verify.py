"""`odradek backup verify`: reads every object that a point needs, and reports the damage and the points that remain intact."""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Final

from odradek.backup.histories import History, choose_point, histories_in
from odradek.backup.names import point_time_text
from odradek.backup.verification import Findings, Verification
from odradek.base.name_lists import counted
from odradek.base.units import bytes_text
from odradek.buckets.bucket import Bucket
from odradek.cli.backup.bucket_options import add_bucket_arguments, backup_failures, bucket_of
from odradek.cli.backup.restore import point_time
from odradek.cli.backup.verify_restore import cluster_status, new_copy_command, restore_and_compare
from odradek.cli.common.cluster_command import add_cluster_arguments
from odradek.cli.common.offset_argument import print_zone_notes
from odradek.cli.output.report import Report
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode

THREADS: Final = 16
PROGRESS_INTERVAL_S: Final = 0.2


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bucket_arguments(parser)
    parser.add_argument("--history", metavar="NAME", help="only this one of `backup list`; default: all")
    parser.add_argument("--restore", action="store_true", help="also restore a point in TMPDIR, and check its logs")
    parser.add_argument("--compare", action="store_true", help="like --restore, and compare them with the cluster")
    parser.add_argument("--at", type=point_time, metavar="TIME", help="the point to restore; default: the last one")
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    restores = options.restore or options.compare
    if options.at is not None and not restores:
        raise CommandFailed("--at applies only to --restore and --compare", code=ExitCode.WRONG_USAGE)
    print_zone_notes(None if options.at is None else options.at.position)
    if options.compare:
        # A wrong address should not be reported only after the whole bucket was read.
        cluster_status(options)
    bucket = bucket_of(options)
    threads = ThreadPoolExecutor(THREADS, "verify")
    try:
        with backup_failures():
            all_findings = _verify(bucket, _listed(bucket, options.history), threads)
            exit_code = _report(all_findings, options).show()
            if not restores or (options.at is None and not _is_last_point_intact(all_findings)):
                return exit_code
            status = cluster_status(options) if options.compare else None
            return restore_and_compare(options, bucket, _listed(bucket, options.history), status, threads).show() or exit_code
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


def _is_last_point_intact(all_findings: Sequence[Findings]) -> bool:
    last_spans = [findings.spans[-1] for findings in all_findings if findings.spans]
    return bool(last_spans) and max(last_spans, key=lambda span: span.last.time_ms).is_intact


def _report(all_findings: Sequence[Findings], options: argparse.Namespace) -> Report:
    report = Report()
    for findings in all_findings:
        report.lines += [json.dumps(_data(findings))] if options.output == JSON else _lines(findings)
        if findings.baseless_count:
            count = counted(findings.baseless_count, "earlier point")
            report.notes.append(f"{findings.history} has {count} without a base: they are expiring, unless that base was deleted by hand")
        if not findings.spans:
            report.failures.append(
                CommandFailed(f"the points of {findings.history} were deleted during the check", help_line="run it again")
            )
        elif findings.damages:
            report.failures.append(_failure(findings, options))
    return report


def _listed(bucket: Bucket, name: str | None) -> dict[str, History]:
    """The histories that have points. Raises BackupError if there is none."""
    histories = histories_in(bucket.objects())
    with_points = {key: history for key, history in sorted(histories.items()) if history.points}
    chosen = {key: history for key, history in with_points.items() if name in (None, key, key.partition("/")[0])}
    if not chosen:
        choose_point(histories, None, name)
    return chosen


def _verify(bucket: Bucket, histories: Mapping[str, History], threads: Executor) -> list[Findings]:
    line, total_bytes = status_line(), sum(history.size_bytes for history in histories.values())
    checked_bytes, shown_s = 0, time.monotonic()

    def on_progress(size: int) -> None:
        nonlocal checked_bytes, shown_s
        checked_bytes = min(checked_bytes + size, total_bytes)
        if time.monotonic() - shown_s >= PROGRESS_INTERVAL_S:
            shown_s = time.monotonic()
            line.show(f"checked {bytes_text(checked_bytes)} of {bytes_text(total_bytes)}")

    try:
        return [Verification(bucket, threads, time.sleep, on_progress).run(history) for history in histories.values()]
    finally:
        line.clear()


def _lines(findings: Findings) -> Iterator[str]:
    yield f"history {findings.history}: {counted(findings.objects_count, 'object')}, {bytes_text(findings.size_bytes)}"
    for damage in findings.damages:
        yield f"  the object {damage.name} {damage.reason}"
    for span in findings.spans:
        state = "intact: " if span.is_intact else "damaged:"
        first, last = point_time_text(span.first.time_ms), point_time_text(span.last.time_ms)
        yield f"  {state} {counted(span.points_count, 'point')} from {first} to {last}"


def _data(findings: Findings) -> dict[str, object]:
    spans = [
        {"first_point_ms": span.first.time_ms, "last_point_ms": span.last.time_ms, "points": span.points_count, "intact": span.is_intact}
        for span in findings.spans
    ]
    return {
        "history": findings.history,
        "objects": findings.objects_count,
        "size_bytes": findings.size_bytes,
        "damaged_objects": [damage._asdict() for damage in findings.damages],
        "spans": spans,
    }


def _failure(findings: Findings, options: argparse.Namespace) -> CommandFailed:
    what = f"the history {findings.history} has {counted(len(findings.damages), 'missing or damaged object')}"
    if findings.spans[-1].is_intact:
        return CommandFailed(what, help_line="the last point is intact, and a running service expires the damaged ones with the window")
    why = "the last point is damaged, and new points can need the same objects"
    return CommandFailed(what, why=why, help_line=f"if its cluster still runs, start a new copy now: {new_copy_command(options)}")
