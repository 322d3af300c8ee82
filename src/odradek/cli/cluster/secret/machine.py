"""Finds this machine's security folder for the commands, and reports their results."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.base.path_checks import path_exists
from odradek.cli.node.properties import data_directory_default
from odradek.cli.node.security_folder import SecurityFolder, security_folder_of
from odradek.cli.output.report import Report
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.security.cluster_secret import ClusterSecret


def add_data_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--data", type=Path, metavar="DIR", help="the data directory of `odradek up` on this machine")


@contextmanager
def opened_folder(options: argparse.Namespace) -> Iterator[SecurityFolder]:
    """Raises CommandFailed if there is no folder, or the block cannot read or write it."""
    if find_spec("cryptography") is None:
        raise CommandFailed("certificates need a library that is not installed", help_line=install_command("security"))
    folder = security_folder_of((options.data or data_directory_default(os.environ)).absolute())
    try:
        if not path_exists(folder.authority):
            raise CommandFailed(f"{folder.directory} has no cluster secret", help_line="pass the --data directory of `odradek up --secure`")
        yield folder
    except (OSError, Misuse, ValueError, KeyError) as error:
        raise CommandFailed(f"{folder.directory} cannot be used: {error}", help_line="fix the cause, and repeat the command") from error


def show_result(options: argparse.Namespace, secret: ClusterSecret, result: str, *notes: str) -> int:
    row = {"secret": secret.id, "result": result}
    return Report(lines_of(options.output, tuple(row), [row]), notes=list(notes)).show()
