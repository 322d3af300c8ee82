"""`odradek trace TOPIC`: prints sampled produce and fetch requests with the time of each step. `--replicas` watches the replicas."""

from __future__ import annotations

import argparse
import sys
import time
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import asdict
from typing import Final

from odradek.cli.common.cluster_command import add_cluster_arguments, on_cluster, sleep
from odradek.cli.common.durations import duration_ms
from odradek.cli.common.one_of import OneOf
from odradek.cli.output.table import JSON, json_lines, lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.protocol.tracing import KINDS, PARTITIONS_MAX
from odradek.toolkit.tracing.calls import POLL_INTERVAL_S
from odradek.toolkit.tracing.replicas import ReplicaState, ReplicaWatch
from odradek.toolkit.tracing.requests import RequestTrace, Sample, sender_of

_COLUMNS: Final = ("partition", "broker_id", "role", "in_sync", "leader_epoch", "high_watermark", "log_end_offset")
_CLEAR: Final = "\x1b[2J\x1b[H"
_BAR_WIDTH: Final = 12
_EVENTS_SHOWN: Final = 12


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topic", metavar="TOPIC", help="the topic to trace")
    parser.add_argument(
        "--kind", type=OneOf(KINDS), action="extend", default=[], metavar="KIND,...", help=f"of {', '.join(KINDS)}; default: all"
    )
    parser.add_argument("--replicas", action="store_true", help="watch each replica's offsets and leader epoch instead")
    parser.add_argument("-p", "--partition", type=int, action="append", default=[], metavar="N", help="with --replicas; can be repeated")
    parser.add_argument("-n", "--count", type=_positive, metavar="N", help="stop after N requests, or N views of the replicas")
    parser.add_argument("--duration", type=duration_ms, metavar="TIME", help="stop after this time: 30s, 5m; default: until Ctrl-C")
    add_cluster_arguments(parser)


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return int(text)


def run(options: argparse.Namespace) -> int:
    if options.replicas and options.kind:
        raise CommandFailed("--kind selects requests and cannot be combined with --replicas", code=ExitCode.WRONG_USAGE)
    if options.partition and not options.replicas:
        raise CommandFailed("--partition needs --replicas", code=ExitCode.WRONG_USAGE)
    return on_cluster(options, lambda admin: (_watch_replicas if options.replicas else _trace_requests)(admin, options))


async def _ticks(options: argparse.Namespace) -> AsyncIterator[None]:
    yield
    started_s = time.monotonic()
    while options.duration is None or time.monotonic() - started_s < options.duration / 1_000:
        await sleep(POLL_INTERVAL_S)
        yield


async def _trace_requests(admin: AdminClient, options: argparse.Namespace) -> int:
    trace = RequestTrace(admin, options.topic, options.kind or KINDS)
    status, count = "", 0
    async for _ in _ticks(options):
        samples = await trace.poll()
        if trace.status != status:
            status = trace.status
            print(f"{options.topic}: {status}", file=sys.stderr, flush=True)
        for sample in samples:
            print("\n".join(json_lines([sample]) if options.output == JSON else sample_lines(sample)), flush=True)
            count += 1
            if count == options.count:
                return ExitCode.DONE
    return ExitCode.DONE


def sample_lines(sample: Sample) -> list[str]:
    """Format a request: a heading, and a line for each step with a bar for its share of the time."""
    total_us = sample["total_us"]
    heading = (
        f"{_time_of_day(sample['time_ms'])}  {sample['kind']} on broker {sample['broker_id']} from {sender_of(sample)}: {total_us:,} µs"
    )
    lines = [f"{heading}  {sample['error'] or ''}".rstrip()]
    for step in sample["steps"]:
        bar = "█" * round(_BAR_WIDTH * step["us"] / max(total_us, 1)) or "▏"
        lines.append(f"  {step['name']:<12} {step['us']:>10,} µs  {bar:<{_BAR_WIDTH}}  {step['detail']}".rstrip())
    return [*lines, ""]


async def _watch_replicas(admin: AdminClient, options: argparse.Namespace) -> int:
    """Redraw a terminal on every change. Other outputs get each changed view appended, and the events on stderr."""
    watch = ReplicaWatch(admin, options.topic, options.partition)
    is_redrawn = options.output != JSON and sys.stdout.isatty()
    recent: deque[str] = deque(maxlen=_EVENTS_SHOWN)
    shown: list[ReplicaState] = []
    count = 0
    async for _ in _ticks(options):
        states, events = await watch.poll()
        if states == shown and not events:
            continue
        now_ms = time.time_ns() // 1_000_000
        notes = [f"{_time_of_day(now_ms)}  {event}" for event in events]
        lines = lines_of(options.output, _COLUMNS, [{"time_ms": now_ms, **asdict(state)} for state in states])
        if is_redrawn:
            recent.extend(notes)
            print(_CLEAR + "\n".join([*lines, "", *_limits(watch), *recent]), flush=True)
        else:
            for note in notes if shown else _limits(watch):
                print(note, file=sys.stderr, flush=True)
            print("\n".join(lines if options.output == JSON else [*lines, ""]), flush=True)
        shown = states
        count += 1
        if count == options.count:
            break
    return ExitCode.DONE


def _limits(watch: ReplicaWatch) -> list[str]:
    notes = []
    if watch.is_limited:
        notes.append("note: brokers without tracing, such as Apache Kafka, report the high watermark and epoch only for leaders")
    if watch.omitted_count:
        notes.append(f"note: only {PARTITIONS_MAX} partitions are shown; select others with --partition")
    return notes


def _time_of_day(time_ms: int) -> str:
    return f"{time.strftime('%H:%M:%S', time.localtime(time_ms // 1_000))}.{time_ms % 1_000:03}"
