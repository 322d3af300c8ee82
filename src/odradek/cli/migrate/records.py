"""`odradek migrate records`: converts a stopped broker's records from before Kafka 0.11 to the current message format."""

from __future__ import annotations

import argparse
import shutil
import sys
from pathlib import Path

from odradek.cli.migrate.broker_file import read_broker_file
from odradek.cli.migrate.failures import reported
from odradek.cli.migrate.ownership import check_user
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode, described
from odradek.migration.directory_writer import locked
from odradek.migration.findings import MigrationFailed
from odradek.migration.format_check import FormatCheck, log_names
from odradek.migration.record_conversion import RecordConversion
from odradek.migration.server_properties import log_directories_of
from odradek.storage.files.filesystem import RealFileSystem


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-c", "--config", required=True, type=Path, metavar="FILE", help="the stopped broker's server.properties")
    parser.add_argument("--check-all-batches", action="store_true", help="check the message format of every batch (slow)")


def run(options: argparse.Namespace) -> int:
    filesystem = RealFileSystem()
    with reported():
        paths = log_directories_of(read_broker_file(options.config))
        for path in paths:
            if not filesystem.is_directory(path):
                raise CommandFailed(f"{path} does not exist", help_line="put the broker's log.dirs in the file, and mount every disk")
        check_user(paths)
        with locked(filesystem, paths):
            logs = [f"{path}/{name}" for path in paths for name in log_names(filesystem, path)]
            return _convert_logs(filesystem, logs, reads_all=options.check_all_batches)


def _convert_logs(filesystem: RealFileSystem, logs: list[str], *, reads_all: bool) -> int:
    """Continue after a log that cannot be converted, so that one run reports all of them."""
    status = status_line()
    formats = FormatCheck(reads_all=reads_all, show_progress=status.show)
    conversion = RecordConversion(filesystem, shutil.copystat, status.show)
    converted_count = failed_count = 0
    for number, log in enumerate(logs, start=1):
        try:
            for segment in formats.old_segments(filesystem, log, f"log {number:,} of {len(logs):,}"):
                conversion.convert_segment(segment)
                converted_count += 1
                status.clear()
                print(f"converted {segment}", flush=True)
        except MigrationFailed as error:
            failed_count += 1
            status.clear()
            print(described(str(error), None, error.advice), file=sys.stderr)
        finally:
            status.clear()
    for notice in formats.notices():
        print(f"notice: {notice}")
    print(f"logs checked: {len(logs):,}, segments converted: {converted_count:,}, logs failed: {failed_count:,}")
    return ExitCode.REFUSED if failed_count else ExitCode.DONE
