"""`odradek migrate rollback`: undoes `odradek migrate zookeeper` on this machine, so that the old brokers can start again."""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.migrate.broker_file import read_broker_file
from odradek.cli.migrate.failures import reported
from odradek.cli.migrate.ownership import check_user
from odradek.cli.problems import ExitCode
from odradek.migration.directory_writer import check_reversible, locked, roll_back_node, with_metadata_directory
from odradek.migration.server_properties import log_directories_of
from odradek.storage.files.filesystem import RealFileSystem


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-c", "--config", action="append", required=True, type=Path, metavar="FILE", help="a node's server.properties; can be repeated"
    )


def run(options: argparse.Namespace) -> int:
    filesystem = RealFileSystem()
    with reported():
        nodes = [with_metadata_directory(filesystem, log_directories_of(read_broker_file(path))) for path in options.config]
        paths = [path for node in nodes for path in node]
        check_user(paths)
        with locked(filesystem, paths):
            for node in nodes:
                check_reversible(filesystem, node)
            restored = [path for node in nodes for path in roll_back_node(filesystem, node)]
    for path in paths:
        print(f"restored {path}" if path in restored else f"{path} was not migrated")
    return ExitCode.DONE
