"""Shows a verdict on one screen, however many problems it has.

    nodes       ok       1 of 1 broker up, 84 partitions
    connectors  FAILING  498 running, 2 failed
    ...
    FAILING  Connector export has failed. 1 of 2 tasks failed.
             next: odradek connect status export

    The cluster is degraded: 2 problems

The most urgent problems get the rows that remain. The JSON has all of them, with their whole texts.
"""

from __future__ import annotations

import shlex
import textwrap
from typing import Final, NamedTuple

from odradek.health.verdict import Level, Problem, Verdict

# The rows that a problem's text may take on a full screen.
PROBLEM_ROWS_MIN: Final = 3
# Its command may wrap once.
_COMMAND_ROWS: Final = 2
WIDTH_MIN: Final = 40
_LABELS: Final = {
    Level.FAILING: "FAILING",
    Level.UNKNOWN: "UNKNOWN",
    Level.DENIED: "DENIED",
    Level.WARNING: "WARNING",
    Level.OK: "ok",
    Level.ABSENT: "-",
}
_LABEL_WIDTH: Final = 9
_RED, _GREEN, _YELLOW, _END = "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[0m"
_COLOURS: Final = {Level.FAILING: _RED, Level.OK: _GREEN, Level.ABSENT: ""}


class Selection(NamedTuple):
    """The `--context` and `-b` of the command line, which each next command needs too."""

    context: str | None = None
    bootstrap: str | None = None

    def command(self, problem: Problem) -> str:
        return shlex.join(["odradek", *problem.words(self.context, self.bootstrap)])


def screen_lines(verdict: Verdict, selection: Selection, *, width: int, height: int, is_coloured: bool = False) -> list[str]:
    def label(level: Level) -> str:
        colour = _COLOURS.get(level, _YELLOW) if is_coloured else ""
        text = _LABELS[level].ljust(_LABEL_WIDTH)
        return f"{colour}{text}{_END}" if colour else text

    width = max(width, WIDTH_MIN)
    name_width = max(len(line.name) for line in verdict.lines) + 2
    rows = []
    for line in verdict.lines:
        (summary,) = _wrapped(line.summary, width - name_width - _LABEL_WIDTH, rows_max=1)
        rows.append(f"{line.name:<{name_width}}{label(line.level)}{summary}")
    rows.append("")

    problems, indent = verdict.problems, " " * _LABEL_WIDTH
    # The count of the omitted problems, a blank row, the headline and the shell's prompt follow.
    free_count = height - len(rows) - 4
    text_rows_max = max(PROBLEM_ROWS_MIN, free_count // max(len(problems), 1) - _COMMAND_ROWS)
    for index, problem in enumerate(problems):
        first, *rest = _wrapped(f"{problem.title}. {problem.detail}", width - _LABEL_WIDTH, rows_max=text_rows_max)
        # The terminal wraps a long command, so that it can still be copied.
        command = f"{indent}next: {_printable(selection.command(problem))}"
        free_count -= 1 + len(rest) + -(-len(command) // width)
        if free_count < 0 and index:
            rows.append(f"and {len(problems) - index:,} more, which -o yaml lists")
            break
        rows += [label(problem.level) + first, *(indent + row for row in rest), command]
    if problems:
        rows.append("")
    return [*rows, *_wrapped(verdict.headline, width, rows_max=1)]


def _wrapped(text: str, width: int, *, rows_max: int) -> list[str]:
    return textwrap.wrap(_printable(" ".join(text.split())), width, max_lines=rows_max, placeholder=" ...", break_on_hyphens=False) or [""]


def _printable(text: str) -> str:
    """Names and errors come from other users, and must not control the terminal."""
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def verdict_data(verdict: Verdict, selection: Selection) -> dict[str, object]:
    def problem_data(problem: Problem) -> dict[str, object]:
        return {"level": problem.level, "title": problem.title, "detail": problem.detail, "command": selection.command(problem)}

    parts = {
        line.name: {"level": line.level, "summary": line.summary, "problems": list(map(problem_data, line.problems))}
        for line in verdict.lines
    }
    return {"level": verdict.level, "summary": verdict.headline, "parts": parts}
