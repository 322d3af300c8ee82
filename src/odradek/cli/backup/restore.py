"""`odradek backup restore`: writes the data directories of a new cluster that is as the original was at one point of its backup.

The command checks everything before it writes: the directories, the secret, the headers of the point, the free space, and that the original
has stopped. A repeated command finds its plan in the directories, and continues with it.
"""

from __future__ import annotations

import argparse
import random
import shlex
import sys
import time
from collections.abc import Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from odradek.backup.batches import retrying
from odradek.backup.errors import DamagedObject
from odradek.backup.gaps import choice_warnings
from odradek.backup.histories import History, choose_point
from odradek.backup.incomplete_restore import lack_texts, require_whole
from odradek.backup.names import ObjectName, point_time_text
from odradek.backup.original_check import has_advanced, observation_ms, replaced_histories
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.backup.restore import Restore
from odradek.backup.restore_plan import RestorePlan, new_plan
from odradek.backup.restored_metadata import image_checksum
from odradek.backup.verification import listed_histories
from odradek.base.clock import SystemClock
from odradek.base.errors import StorageFailure
from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.base.units import duration_text
from odradek.buckets.bucket import Bucket
from odradek.cli.backup.bucket_options import DAMAGE_HELP, add_bucket_arguments, backup_failures, bucket_of, folder_of
from odradek.cli.backup.restore_incomplete import ALLOW_INCOMPLETE, incomplete_point_failures
from odradek.cli.backup.restore_passwords import OMITTED_PASSWORDS, unlock_passwords
from odradek.cli.backup.restore_report import Progress, changed_default_lines, check_space, plan_lines
from odradek.cli.backup.restore_security import check_security, install_secret
from odradek.cli.backup.restore_target import ConfiguredNode, Folder, Target, unfinished_plan
from odradek.cli.backup.topic_arguments import add_topic_arguments, check_topic_arguments
from odradek.cli.common.node_argument import node_number
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.node.up import node_count
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.toolkit.selection.position import END, Position

THREADS: Final = 8
MACHINES_MAX: Final = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bucket_arguments(parser)
    parser.add_argument("--at", type=point_time, metavar="TIME", help="2h, 'yesterday 14:00'; default: the last point")
    parser.add_argument("--history", metavar="NAME", help="if the bucket has several clusters")
    parser.add_argument(ALLOW_INCOMPLETE, action="store_true", help="accept a point that lacks a partition")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--data", type=Path, metavar="DIR", help="an empty directory for `odradek up`")
    which.add_argument("-c", "--config", type=Path, metavar="FILE", help="or a node's server.properties")
    parser.add_argument("--nodes", type=node_count, metavar="N", help="on each machine; default: 1")
    parser.add_argument("--machines", type=machine_count, metavar="N", help="prints a --token for each other one")
    parser.add_argument("--brokers", type=node_number, nargs="+", metavar="ID", help="with -c: the ids of all brokers")
    parser.add_argument("--token", help="from the first machine or node")
    secret = parser.add_mutually_exclusive_group()
    secret.add_argument("--secret", type=Path, metavar="FILE", help="the cluster.secret of a secured cluster")
    secret.add_argument("--new-secret", action="store_true", help="if that is lost")
    parser.add_argument("--rehearse", action="store_true", help="a copy that leaves the original's systems alone")
    add_topic_arguments(parser)
    parser.add_argument("--dry-run", action="store_true", help="show the plan, and change nothing")


class PointTime(NamedTuple):
    """The value of `--at`. The position has no timestamp if the text means the last point."""

    position: Position
    is_absolute: bool


def point_time(text: str) -> PointTime:
    """An argparse type."""
    try:
        position = offset_argument(text)
    except argparse.ArgumentTypeError:
        position = None
    if position is None or (position.timestamp_ms is None and position != END):
        raise argparse.ArgumentTypeError(f"{text!r} is not a time; write latest, 2h, 'yesterday 14:00' or 2026-01-31T12:00")
    a_minute_later = offset_argument(text, now=datetime.now(UTC) + timedelta(minutes=1))
    return PointTime(position, position != END and a_minute_later.timestamp_ms == position.timestamp_ms)


def machine_count(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or not 1 <= int(text) <= MACHINES_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of machines from 1 to {MACHINES_MAX}")
    return int(text)


def run(options: argparse.Namespace) -> int:
    print_zone_notes(None if options.at is None else options.at.position)
    check_topic_arguments(options)
    keep_freed_memory()
    if options.topic is not None:
        from odradek.cli.backup.restore_topic import restore_topic

        return restore_topic(options, None if options.at is None else options.at.position.timestamp_ms)
    target = Folder(options) if options.config is None else ConfiguredNode(options)
    _check_outside_bucket(options.url, target)
    threads = ThreadPoolExecutor(THREADS, "restore")
    try:
        with backup_failures(), incomplete_point_failures(options):
            try:
                _restore(options, target, bucket_of(options), threads)
            except DamagedObject as error:
                help_line = f"{DAMAGE_HELP}; restore one with --at into an empty directory"
                raise CommandFailed(str(error), help_line=help_line) from error
    except (OSError, StorageFailure) as error:
        raise CommandFailed(
            f"the restore has stopped: {error}", help_line="correct that, and repeat the command, which continues"
        ) from error
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
    return ExitCode.DONE


def _check_outside_bucket(url: str, target: Target) -> None:
    folder = folder_of(url)
    for root in target.roots:
        if folder is not None and Path(root).resolve().is_relative_to(folder.resolve()):
            raise CommandFailed(f"{root} is inside the backup's folder", help_line="choose another directory", code=ExitCode.WRONG_USAGE)


def _restore(options: argparse.Namespace, target: Target, bucket: Bucket, threads: Executor) -> None:
    clock, rng = SystemClock(), random.SystemRandom()
    earlier_plan = _earlier_plan(options, target)
    histories = _listed(bucket)
    at_ms = None if options.at is None else options.at.position.timestamp_ms
    if earlier_plan is None:
        point = choose_point(histories, at_ms, options.history)
    else:
        point = earlier_plan.point_in(histories)
        _check_same_point(options, target, histories, point)
    reader = HistoryReader(bucket, histories[point.history])
    state = retrying(reader.state_at, time.sleep)(point)
    plan = earlier_plan
    if plan is None:
        if not options.allow_incomplete:
            require_whole(reader, state, None, time.sleep)
        usual_plan = new_plan(state, histories, target.machines, target.voter_id, clock.now_ms(), rng, is_rehearsal=options.rehearse)
        plan = target.adjusted(usual_plan, state)
    nodes = target.nodes(plan)
    accepted_ids = _secret_ids(reader, state) if earlier_plan is None else {plan.secret_id} - {""}
    check_security(options, target, state.origin, accepted_ids, has_acls=bool(state.metadata.acls.entries))
    if not plan.omits_passwords and not unlock_passwords(options, target, reader, state):
        plan = replace(plan, omits_passwords=True)
    restore = Restore(reader, state, plan, nodes, threads, time.sleep)
    sizes = restore.sizes()
    print("\n".join(plan_lines(state, plan, sum(sizes.values()), clock.now_ms())), flush=True)
    if earlier_plan is None:
        for warning in choice_warnings(reader.history.points, point, at_ms):
            print(f"warning: {warning}")
    for warning in lack_texts(state):
        print(f"warning: {warning}")
    if plan.omits_passwords:
        print(f"warning: {OMITTED_PASSWORDS}")
    if isinstance(target, ConfiguredNode):
        for line in changed_default_lines(state, target.settings):
            print(line)
    check_space(nodes, restore.image, sizes)
    if not plan.is_rehearsal and options.token is None:
        _check_original_stopped(bucket, histories, point.history, clock.now_ms())
    if options.dry_run:
        print("dry run: nothing was changed")
        return
    secret_id = install_secret(options, target, state.origin)
    if earlier_plan is None:
        plan = replace(plan, secret_id=secret_id, metadata_checksum=image_checksum(restore.image))
        restore = Restore(reader, state, plan, nodes, threads, time.sleep)
    target.prepare(plan)
    if options.token is None and (commands := target.other_commands(plan)):
        print("Run this on each other node:" if plan.machine is None else "Run one of these on each other machine:")
        print("\n".join(f"  odradek backup restore {shlex.quote(options.url)} {arguments}" for arguments in commands), flush=True)
    progress = Progress(sum(sizes.values()))
    try:
        restore.run(clock, rng, progress.show)
    except KeyboardInterrupt:
        print("\nThe restore is incomplete. Repeat the command to continue it.", file=sys.stderr)
        raise
    finally:
        progress.clear()
    target.finish()
    print(f"restored {', '.join(target.roots)} as cluster {plan.cluster_id}")
    print(target.start_hint(plan))


def _earlier_plan(options: argparse.Namespace, target: Target) -> RestorePlan | None:
    """The plan of the token or of an interrupted attempt. Raises CommandFailed if the options contradict it."""
    unfinished = unfinished_plan(target)
    if options.token is not None:
        if options.at or options.history or options.nodes or options.machines or options.brokers or options.rehearse or options.new_secret:
            raise CommandFailed("a token has the whole plan; add only --data or -c, and --secret", code=ExitCode.WRONG_USAGE)
        plan = RestorePlan.from_token(options.token)
        if unfinished not in (None, plan):
            raise _other_restore(target, "another token")
        return plan
    if unfinished is None:
        return None
    if unfinished.machine or (unfinished.machines, unfinished.is_rehearsal) != (target.machines, options.rehearse):
        raise _other_restore(target, "other options")
    return unfinished


def _check_same_point(options: argparse.Namespace, target: Target, histories: Mapping[str, History], point: ObjectName) -> None:
    """A relative time selects another point in each attempt, and is then taken to mean the first one."""
    is_absolute = options.at is not None and options.at.is_absolute
    is_other_time = is_absolute and choose_point(histories, options.at.position.timestamp_ms, point.history) != point
    if is_other_time or options.history not in (None, point.history, point.history.partition("/")[0]):
        raise _other_restore(target, f"the point of {point_time_text(point.time_ms)} in {point.history}")
    if options.token is None:
        print(f"continuing an interrupted restore; to restore another point, empty {target.roots[0]}")


def _other_restore(target: Target, difference: str) -> CommandFailed:
    return CommandFailed(
        f"{target.roots[0]} has an unfinished restore with {difference}", help_line="repeat that command, or empty the directory"
    )


def _listed(bucket: Bucket) -> dict[str, History]:
    return listed_histories(bucket, time.sleep)


def _secret_ids(reader: HistoryReader, state: ClusterState) -> set[str]:
    """The secret of the point, and the one that a later rotation has given the cluster."""
    if not state.origin.secret_id:
        return set()
    try:
        latest = retrying(reader.state_at, time.sleep)(reader.history.points[-1])
    except DamagedObject:
        latest = state
    return {state.origin.secret_id, latest.origin.secret_id} - {""}


def _check_original_stopped(bucket: Bucket, histories: Mapping[str, History], name: str, now_ms: int) -> None:
    replaced = replaced_histories(histories, name)
    wait_ms = max(observation_ms(history, now_ms) for history in replaced)
    if not wait_ms:
        return
    print(f"checking for {duration_text(wait_ms)} that the original has stopped", flush=True)
    time.sleep(wait_ms / 1_000)
    later = _listed(bucket)
    for history in replaced:
        if has_advanced(history, later):
            raise CommandFailed(
                f"cluster {history.name.partition('/')[0]} still runs, and backs up to this bucket",
                why="a restored cluster would take over its databases' replication slots, and write to the targets of its sinks",
                help_line="stop it first, add --rehearse for a separate copy, or use --topic to restore one topic into it",
            )
