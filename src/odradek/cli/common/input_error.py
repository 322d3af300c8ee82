"""What is wrong with a line of a file that somebody has given to a command."""

from __future__ import annotations

from odradek.cli.problems import CommandFailed, ExitCode


def mistake(name: str, line: int, what: str, help_line: str) -> CommandFailed:
    """`what` goes on where the line's number ends: `is no JSON`."""
    return CommandFailed(f"{name}, line {line}: {what}", help_line=help_line, code=ExitCode.WRONG_USAGE)
