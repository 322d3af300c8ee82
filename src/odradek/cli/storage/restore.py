"""`odradek storage restore`: replaces a stopped node's directories with a backup, and makes the cluster start a new history.

The directories are marked before anything is deleted, so a node does not start on a partial copy, and the command can be repeated.
"""

from __future__ import annotations

import argparse
import os
import shutil
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from odradek.base.path_checks import is_directory, path_exists
from odradek.base.restored_history import EPOCH_JUMP_MIN, GENERATION_MAX, generation_at
from odradek.base.units import bytes_text, duration_text
from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.node.location import LOCATION_FILE
from odradek.cli.node.properties import read_properties_file
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.storage.restore_plan import DirectoryRestore, log_directories_in, plan_restore
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.precedence import log_directories, metadata_log_directory
from odradek.config.broker.settings_file import load_broker_settings
from odradek.raft.restore_file import ABANDONED_EPOCH_FILE, abandon_history
from odradek.storage.directories.log_directory import LOCK_FILE
from odradek.storage.directories.restore_marker import RESTORE_MARKER, mark_restored, mark_restoring, restored_generation
from odradek.storage.files.filesystem import RealFileSystem


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("backups", nargs="*", type=Path, metavar="BACKUP", help="a copy of each of log.dirs, then of metadata.log.dir")
    parser.add_argument("--in-place", action="store_true", help="the files are already back, for example from a disk snapshot")
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("-c", "--config", type=Path, metavar="FILE", help="the server.properties of the node")
    which.add_argument("--data", type=Path, metavar="DIR", help="the directory of `odradek up --data DIR`, with all its nodes")
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if bool(options.backups) == options.in_place:
        raise CommandFailed("name either the backups or --in-place", code=ExitCode.WRONG_USAGE)
    plan = _plan(options)
    generation, filesystem = _generation(plan), RealFileSystem()
    copies = [] if options.in_place else plan
    directories = [one.target / relative for one in plan for relative in one.logs]
    with ExitStack() as locks:
        existing = {root / relative for one in plan for root in (one.target, one.backup) for relative in log_directories_in(root)}
        # A backup may be read-only, and then no node runs in it.
        for directory in sorted(one for one in existing if os.access(one / LOCK_FILE, os.W_OK)):
            if (lock := filesystem.lock(f"{directory}/{LOCK_FILE}")) is None:
                raise CommandFailed(f"a node is running in {directory}", help_line="stop every node of the cluster before a restore")
            locks.callback(lock.release)
        for one in copies:
            _announce(one)
        if options.dry_run:
            print("dry run: nothing was changed")
            return ExitCode.DONE
        if any(any(one.entries(one.target)) for one in copies):
            confirm(options, "Delete the current data and restore the backup?")
        for directory in directories if copies else ():
            directory.mkdir(parents=True, exist_ok=True)
            mark_restoring(filesystem, str(directory))
            abandon_history(filesystem, str(directory))
        for one in copies:
            _replace(one)
        for directory in directories:
            abandon_history(filesystem, str(directory))
            mark_restored(filesystem, str(directory), generation)
            # A restore takes the original's place, wherever that has run.
            (directory / LOCATION_FILE).unlink(missing_ok=True)
            for path in filter(Path.exists, (directory / RESTORE_MARKER, directory / ABANDONED_EPOCH_FILE)):
                copy_owner(directory, path)
    print(f"restored {', '.join(str(one.target) for one in plan)}; leader epochs and schema ids continue at {generation}")
    print("Restore every node of the cluster before you start any of them.")
    print("If the cluster has tiered topics or Iceberg tables, claim them after the start, as the backup guide describes.")
    return ExitCode.DONE


def _plan(options: argparse.Namespace) -> list[DirectoryRestore]:
    backups = [one.resolve() for one in options.backups]
    if options.config is None:
        return plan_restore(backups, [options.data.resolve()], options.data.resolve(), None)
    file = read_properties_file(options.config)
    settings = load_broker_settings(file.properties, file)
    metadata = Path(metadata_log_directory(settings)).resolve()
    targets = dict.fromkeys([*(Path(one).resolve() for one in log_directories(settings)), metadata])
    return plan_restore(backups, list(targets), metadata, settings[NODE_ID])


def _generation(plan: Sequence[DirectoryRestore]) -> int:
    generation = generation_at(time.time_ns() // 1_000_000)
    earlier = max(restored_generation(RealFileSystem(), str(one.backup / relative)) for one in plan for relative in one.logs)
    if not max(EPOCH_JUMP_MIN, earlier) <= generation <= GENERATION_MAX:
        raise CommandFailed(
            f"the clock shows {time.strftime('%Y-%m-%d %H:%M')}, which is out of range or before an earlier restore",
            why="the new leader epochs and ids are derived from the time",
            help_line="set the clock",
        )
    return generation


def _announce(restore: DirectoryRestore) -> None:
    """Print what the copy will do. Raises CommandFailed if it does not fit on the disk."""
    size, replaced = restore.size_of(restore.backup), restore.size_of(restore.target)
    free = shutil.disk_usage(next(one for one in (restore.target, *restore.target.parents) if path_exists(one))).free
    if size > free + replaced:
        raise CommandFailed(f"{restore.backup} needs {bytes_text(size)}, but {restore.target} has space for {bytes_text(free + replaced)}")
    print(f"{restore.backup} ({bytes_text(size)}) replaces {restore.target} ({bytes_text(replaced)})")


def _replace(restore: DirectoryRestore) -> None:
    for path in reversed(list(restore.entries(restore.target))):
        (path.rmdir if _is_directory(path) else path.unlink)()
    total, done, started_s, line = restore.size_of(restore.backup), 0, time.monotonic(), status_line()
    directories = []
    try:
        for source in (restore.backup, *(restore.backup / one for one in restore.logs), *restore.entries(restore.backup)):
            target = restore.target / source.relative_to(restore.backup)
            if _is_directory(source):
                target.mkdir(exist_ok=True)
                shutil.copymode(source, target)
                directories.append(target)
            else:
                shutil.copy2(source, target, follow_symlinks=False)
                _sync(target)
            copy_owner(source, target)
            done += source.lstat().st_size
            rate = max(done / max(time.monotonic() - started_s, 0.001), 1)
            left = duration_text(int(1_000 * max(total - done, 0) / rate))
            line.show(f"copied {bytes_text(done)} of {bytes_text(total)}, {bytes_text(int(rate))}/s, {left} left")
        for directory in directories:
            _sync(directory)
    finally:
        line.clear()


def _is_directory(path: Path) -> bool:
    return is_directory(path) and not path.is_symlink()


def _sync(path: Path) -> None:
    if not path.is_symlink():
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def copy_owner(source: Path, target: Path) -> None:
    """As `cp -a` does, so that root can restore the files of the service's user."""
    if os.geteuid() == 0:
        status = source.lstat()
        os.lchown(target, status.st_uid, status.st_gid)
