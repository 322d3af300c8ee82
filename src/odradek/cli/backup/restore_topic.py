"""`odradek backup restore URL --topic NAME`: restores one topic into a running cluster (`backup/topic/restore.py`)."""

from __future__ import annotations

import argparse
import asyncio
import json
import shlex
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, final

from odradek.backup.errors import BackupError
from odradek.backup.names import point_time_text
from odradek.backup.topic.groups import GroupOffsets
from odradek.backup.topic.marker import marker_topic
from odradek.backup.topic.points import Point, Points
from odradek.backup.topic.restore import Plan, Request, TopicRestore
from odradek.base.units import bytes_text
from odradek.cli.backup.bucket_options import backup_failures, bucket_of
from odradek.cli.backup.restore_incomplete import incomplete_point_failures
from odradek.cli.backup.restore_passwords import OMITTED_PASSWORDS, unlock_passwords
from odradek.cli.backup.topic_schemas import schema_warnings
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS
from odradek.cli.common.cluster_command import on_cluster
from odradek.cli.common.cluster_registry import registry_of
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.storage.tiered.store import StoreError

THREADS: Final = 8
SHOW_EVERY_S: Final = 0.2


def restore_topic(options: argparse.Namespace, at_ms: int | None) -> int:
    request = Request(
        topic=options.topic,
        target=options.topic if options.target is None else options.target,
        at_ms=at_ms,
        history=options.history,
        allows_incomplete=options.allow_incomplete,
        settings=parse_assignments(options.set, option="--set"),
    )
    threads = ThreadPoolExecutor(THREADS, "restore")
    try:
        with backup_failures():
            points = Points(bucket_of(options), threads, time.sleep)
            return on_cluster(options, lambda admin: _restore(options, admin, points, request))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


@final
class _Progress:
    def __init__(self) -> None:
        self.line = status_line()
        self._shown_s = time.monotonic()

    def show(self, phase: str, done: int, total: int) -> None:
        now_s = time.monotonic()
        if now_s - self._shown_s >= SHOW_EVERY_S:
            self._shown_s = now_s
            self.line.show(f"{phase}: {done:,} of {total:,} records")


def _unlock(options: argparse.Namespace, point: Point) -> list[str]:
    return [] if unlock_passwords(options, None, point.reader, point.state) else [OMITTED_PASSWORDS]


async def _restore(options: argparse.Namespace, admin: AdminClient, points: Points, request: Request) -> int:
    progress = _Progress()
    registry = registry_of(options, is_optional=options.registry is None)
    restore = TopicRestore(admin, points, request, lambda: time.time_ns() // 1_000_000, progress.show)
    try:
        with incomplete_point_failures(options):
            plan = await restore.plan(partial(_unlock, options))
    finally:
        progress.line.clear()
    plan.warnings += schema_warnings(registry, plan, request)
    plan.warnings += _warnings_of_new_identity(plan, request)
    if options.output != JSON:
        print(*_plan_lines(plan, request), sep="\n", flush=True)
    for warning in plan.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    if not options.dry_run:
        await _run(restore, plan, request, progress)
    if options.output == JSON:
        print(json.dumps(_data(options, plan, request)))
    else:
        print(*_result_lines(options, plan, request), sep="\n")
    # Under another name, the groups normally still read the original topic.
    is_partial = request.target == request.topic and any(group.problem for group in plan.groups)
    return ExitCode.PARTLY_DONE if is_partial and not options.dry_run else ExitCode.DONE


async def _run(restore: TopicRestore, plan: Plan, request: Request, progress: _Progress) -> None:
    resume = f'topic "{request.target}" is incomplete while "{marker_topic(request.target)}" exists; run this command again to resume'
    try:
        await restore.run(plan)
    except asyncio.CancelledError:
        progress.line.clear()
        print(resume, file=sys.stderr)
        raise
    except BackupError as error:
        raise CommandFailed(str(error)) from error
    except (ClientError, StoreError) as error:
        raise CommandFailed(f"the restore has stopped: {error}", help_line=resume) from error
    finally:
        progress.line.clear()


def _warnings_of_new_identity(plan: Plan, request: Request) -> list[str]:
    if request.target == request.topic:
        return [
            "the topic gets a new id, and its records can get new offsets. Views, queries, Streams applications, mirrors and sinks "
            "that store their own offsets see a recreated topic; check them with `odradek status`"
        ]
    if plan.point.state.origin.is_secured:
        return [f'the ACLs of "{request.topic}" are not copied; grant access to "{request.target}" with `odradek acl`']
    return []


def _plan_lines(plan: Plan, request: Request) -> list[str]:
    name = plan.point.state.name
    settings = ", ".join(f"{setting}={value}" for setting, value in sorted(plan.settings.items()))
    return [
        f"topic       {request.target}" + ("" if plan.resumed is None else " (resuming an interrupted restore)"),
        f"from        {request.topic} as of {point_time_text(name.time_ms)}, history {name.history}",
        f"partitions  {len(plan.surveys)}, replication factor {plan.replication_factor}",
        f"records     {plan.record_count:,} ({bytes_text(plan.size_bytes)})",
        f"settings    {settings or 'the defaults'}",
        f"groups      {', '.join(group.group_id for group in plan.groups) or 'none'}",
    ]


def _result_lines(options: argparse.Namespace, plan: Plan, request: Request) -> list[str]:
    lines = []
    for group in plan.groups:
        if group.problem:
            lines.append(f'The offsets of group "{group.group_id}" are not set: {group.problem}. To set them, stop its members and run:')
            lines.append(f"  {_reset_command(options, group, request.target)}")
    lines.append("Dry run: nothing was changed." if options.dry_run else f'Restored topic "{request.target}".')
    return lines


def _reset_command(options: argparse.Namespace, group: GroupOffsets, target: str) -> str:
    rows = " ".join(f"{target},{index},{offset}" for index, offset in group.offsets.items())
    words = ["odradek", "group", "reset-offsets", group.group_id, "--from-file", "/dev/stdin", "--yes"]
    if group.is_share_group:
        words += ["--type", "share"]
    return f"printf '%s\\n' {rows} | {shlex.join([*words, *_cluster_options(options)])}"


def _cluster_options(options: argparse.Namespace) -> list[str]:
    """The options by which the user has named the cluster."""
    words = [] if options.context is None else ["--context", options.context]
    if options.is_cluster_given and options.bootstrap != options.context_settings.get(BOOTSTRAP_SERVERS):
        words += ["--bootstrap", options.bootstrap]
    return words


def _data(options: argparse.Namespace, plan: Plan, request: Request) -> dict[str, object]:
    groups = [
        {
            "group": group.group_id,
            "type": "share" if group.is_share_group else "consumer",
            "offsets": group.offsets,
            "problem": group.problem or None,
            "command": _reset_command(options, group, request.target) if group.problem else None,
        }
        for group in plan.groups
    ]
    return {
        "topic": request.target,
        "source_topic": request.topic,
        "history": plan.point.state.name.history,
        "point_ms": plan.point.state.name.time_ms,
        "partitions": len(plan.surveys),
        "replication_factor": plan.replication_factor,
        "records": plan.record_count,
        "bytes": plan.size_bytes,
        "settings": plan.settings,
        "groups": groups,
        "warnings": plan.warnings,
        "resumed": plan.resumed is not None,
        "dry_run": options.dry_run,
    }
