"""`NAME=VALUE`, as options take settings, headers and the like."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.cli.problems import CommandFailed, ExitCode


def parse_assignments(assignments: Iterable[str], *, option: str) -> dict[str, str]:
    """The settings of `--set name=value` options; the last of two equal names wins.

    Raises:
        CommandFailed: one has no `=` or no name.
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
