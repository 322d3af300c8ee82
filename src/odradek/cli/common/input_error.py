"""The error for an invalid line in a command's input file."""

from __future__ import annotations

from odradek.cli.problems import CommandFailed, ExitCode


def mistake(name: str, line: int, what: str, help_line: str) -> CommandFailed:
    """Return a usage error that prefixes `what` with the file name and line number."""
    return CommandFailed(f"{name}, line {line}: {what}", help_line=help_line, code=ExitCode.WRONG_USAGE)
