"""Parses `NAME=VALUE` option values, such as settings and headers."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from pathlib import Path

from odradek.cli.problems import CommandFailed, ExitCode


def parse_assignments(assignments: Iterable[str], *, option: str) -> dict[str, str]:
    """Parse `--set name=value` options. If a name repeats, the last value wins.

    Raises:
        CommandFailed: an assignment has no `=` or no name.
    """
    parsed = {}
    for assignment in assignments:
        name, separator, value = assignment.partition("=")
        if not separator or not name.strip():
            raise CommandFailed(
                f"{option} {assignment!r} is not of the form name=value", help_line=f"{option} num.partitions=3", code=ExitCode.WRONG_USAGE
            )
        parsed[name.strip()] = value.strip()
    return parsed


def add_variable_arguments(parser: argparse.ArgumentParser) -> None:
    """The options that set the variables of a folder for `apply`."""
    parser.add_argument("--var", action="append", default=[], metavar="NAME=VALUE", help="the value of ${NAME}; can be repeated")
    parser.add_argument("--var-file", type=Path, action="append", default=[], metavar="FILE", help="a YAML file of such values")
