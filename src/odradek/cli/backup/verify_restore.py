"""`odradek backup verify --restore`: restores one point to a temporary folder, and compares its logs. No node is started on them."""

from __future__ import annotations

import argparse
import json
import random
import shlex
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from tempfile import TemporaryDirectory

from odradek.backup.batches import retrying
from odradek.backup.comparison import ClusterComparison, bucket_differences, compare_with_cluster
from odradek.backup.gaps import choice_warnings, spacing_ms_max
from odradek.backup.histories import History, choose_point
from odradek.backup.incomplete import complete_point_hint
from odradek.backup.incomplete_restore import lack_texts
from odradek.backup.names import ObjectName, history_name, point_time_text
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.backup.restore import Restore
from odradek.backup.restore_plan import new_plan
from odradek.backup.restored_logs import NodeDirectories
from odradek.base.clock import SystemClock
from odradek.base.name_lists import counted
from odradek.base.units import duration_text
from odradek.buckets.bucket import Bucket
from odradek.cli.backup.restore_report import Progress, check_space
from odradek.cli.common.cluster_command import CLIENT_ID, on_cluster
from odradek.cli.output.report import Report
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.health.backup import backup_problem, point_age_ms_max
from odradek.metadata.backup_leases import BACKUP, lease_key
from odradek.net.peer_client import SOFTWARE_NAME
from odradek.protocol.standby import BackupStatus, StandbyStatus
from odradek.storage.files.filesystem import RealFileSystem


def cluster_status(options: argparse.Namespace) -> StandbyStatus:
    statuses = []

    async def read(admin: AdminClient) -> int:
        statuses.append(await admin.standby.status())
        return ExitCode.DONE

    on_cluster(options, read)
    if statuses[0] is None:
        raise CommandFailed("this cluster does not run Odradek, so it has no backup", help_line="select the cluster with --context or -b")
    return statuses[0]


def new_copy_command(options: argparse.Namespace) -> str:
    words = ["odradek", "backup", "forget", options.url, "--force"]
    if options.is_cluster_given:
        words += ["-b", options.bootstrap] if options.context is None else ["--context", options.context]
    return shlex.join(words)


def restore_and_compare(
    options: argparse.Namespace, bucket: Bucket, histories: Mapping[str, History], status: StandbyStatus | None, threads: Executor
) -> Report:
    """`status` is that of the cluster to compare with, from before `histories` were listed."""
    own_history = None if status is None else history_name(status.cluster_id, status.generation)
    if own_history is not None and own_history not in histories:
        help_line = "select the cluster that was backed up with --context or -b, or use --restore instead"
        raise CommandFailed(f"this cluster's history is {own_history}, and the bucket has {', '.join(histories)}", help_line=help_line)
    at_ms = None if options.at is None else options.at.position.timestamp_ms
    point = choose_point(histories, at_ms, own_history or options.history)
    reader = HistoryReader(bucket, histories[point.history])
    points = reader.history.points
    backups = () if status is None else status.backups or ()
    backup = next((backup for backup in backups if BACKUP + backup.id == lease_key(options.url)), None)
    # Before the restore, which can take hours.
    outdated = None if status is None or at_ms is not None else outdated_default(points, backup, SystemClock().now_ms())
    state = retrying(reader.state_at, time.sleep)(point)
    with TemporaryDirectory(prefix="odradek-verify-") as folder:
        _restore(reader, state, histories, folder, threads)
        differences = bucket_differences(reader, state, Path(folder), threads, time.sleep)
        comparison = None if status is None else _compare(options, state, Path(folder))
    if status is not None and comparison is not None:
        differences += comparison.differences
        stored_ms = None if backup is None else backup.point_ms
        if stored_ms is not None and all(listed.time_ms != stored_ms for listed in points):
            differences.append(f"the cluster has stored a point at {point_time_text(stored_ms)}, which the bucket lacks")
    report = _report(options, state, differences, comparison)
    report.notes += choice_warnings(points, point, at_ms)
    lacks = [f"{lack}; {complete_point_hint(points, point)}" for lack in lack_texts(state)]
    if at_ms is None:
        report.failures += [CommandFailed(lack, help_line="`odradek status` shows the cause") for lack in lacks]
    else:
        report.notes += lacks
    if outdated is not None:
        report.failures.append(outdated)
    elif at_ms is None and backup is not None and (problem := backup_problem(backup)) is not None:
        help_line = "`odradek status` shows the next step; to check only the stored points, use --restore"
        report.failures.append(CommandFailed(problem.title, why=problem.detail, help_line=help_line))
    return report


def outdated_default(points: Sequence[ObjectName], backup: BackupStatus | None, now_ms: int) -> CommandFailed | None:
    """Why a restore without --at would lose more than it should.

    `backup` is None if the cluster has no backup at this URL. It was read before the listing, so the service may have stored a later point.
    """
    default = points[-1]
    what = f"a restore would use the point of {point_time_text(default.time_ms)}"
    age_ms, allowed_ms = abs(now_ms - default.time_ms), spacing_ms_max(points)
    if backup is not None and backup.point_ms is not None and backup.point_age_ms is not None:
        allowed_ms = point_age_ms_max(backup.interval_ms)
        # The cluster's clock decides, because it has set the times of the points.
        age_ms = min(backup.point_age_ms, abs(backup.point_ms + backup.point_age_ms - default.time_ms))
        stored = next((point for point in reversed(points) if point.time_ms == backup.point_ms), None)
        later_ms = default.time_ms - backup.point_ms
        if stored is not None and default.writer != stored.writer and not 0 <= later_ms <= backup.point_age_ms + allowed_ms:
            stored_time = point_time_text(backup.point_ms)
            return CommandFailed(
                f"{what}, but the cluster's last point is from {stored_time}",
                why="the bucket has points from another location or from a wrong clock",
                help_line=f"restore with --at {stored_time}, or move the objects of the writer {default.writer} out of the bucket",
            )
    if age_ms <= allowed_ms:
        return None
    help_line = "`odradek status` shows the cause; to check an old point on purpose, add --at"
    if backup is None:
        help_line = "this cluster does not back up to this URL; to check an old point on purpose, add --at"
    return CommandFailed(f"{what}, which is {duration_text(age_ms)} old", help_line=help_line)


def _restore(reader: HistoryReader, state: ClusterState, histories: Mapping[str, History], folder: str, threads: Executor) -> None:
    clock, rng = SystemClock(), random.SystemRandom()
    plan = new_plan(state, histories, [[1]], 1, clock.now_ms(), rng, is_rehearsal=True)
    nodes = [NodeDirectories(RealFileSystem(), 1, [folder], folder)]
    restore = Restore(reader, state, plan, nodes, threads, time.sleep)
    sizes = restore.sizes()
    try:
        check_space(nodes, restore.image, sizes)
    except CommandFailed as failure:
        raise CommandFailed(failure.what, help_line="set TMPDIR to a folder on a larger disk") from failure
    progress = Progress(sum(sizes.values()))
    try:
        restore.run(clock, rng, progress.show)
    finally:
        progress.clear()


def _compare(options: argparse.Namespace, state: ClusterState, directory: Path) -> ClusterComparison:
    comparisons, line = [], status_line()

    async def compare(admin: AdminClient) -> int:
        comparisons.append(await compare_with_cluster(admin, state, directory, lambda count: line.show(f"compared {count:,} records")))
        return ExitCode.DONE

    try:
        # This reads the whole cluster. Client quotas exempt the nodes' software, if the user has ClusterAction.
        on_cluster(options, compare, ClientIdentity(CLIENT_ID, VERSION, SOFTWARE_NAME))
    finally:
        line.clear()
    return comparisons[0]


def _report(options: argparse.Namespace, state: ClusterState, differences: list[str], comparison: ClusterComparison | None) -> Report:
    what = f"the point of {point_time_text(state.name.time_ms)}"
    if options.output == JSON:
        data = {
            "history": state.name.history,
            "restored_point_ms": state.name.time_ms,
            "compared_records": None if comparison is None else comparison.records_count,
            "differences": differences,
        }
        lines = [json.dumps(data)]
    else:
        partitions_count = sum(len(topic.partitions) for topic in state.topics.values())
        lines = [f"restored {what}, and compared its {counted(partitions_count, 'partition')} with the bucket"]
        if comparison is not None:
            deleted = f", without {counted(comparison.deleted_count, 'deleted partition')}" if comparison.deleted_count else ""
            lines.append(f"compared {counted(comparison.records_count, 'record')} with the cluster{deleted}")
        lines += [f"  {difference}" for difference in differences]
    if not differences:
        return Report(lines)
    help_line = f"unless the cluster has lost records since, start a new copy: {new_copy_command(options)}"
    return Report(lines, [CommandFailed(f"{what} has {counted(len(differences), 'difference')}", help_line=help_line)])
