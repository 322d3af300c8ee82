"""Parses `NAME=VALUE` option values, such as settings and headers."""

from __future__ import annotations

from collections.abc import Iterable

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
