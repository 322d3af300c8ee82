"""Formats the plan of `odradek schema sync` as Markdown for a pull request. Schema text goes in code spans, so it is never rendered."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from odradek.schema.changes import Change
from odradek.serde.subjects.plan import CHANGED, NEW, REFUSED, SAME, Step

# Limits per subject and per line, because a GitHub comment holds at most 65,536 characters.
LINES_MAX: Final = 20
CHARACTERS_MAX: Final = 300


def markdown(steps: Sequence[Step]) -> str:
    counts = Counter(step.result for step in steps)
    summary = ", ".join(f"{counts[result]} {result}" for result in (REFUSED, NEW, CHANGED, SAME) if counts[result])
    lines = [f"### Schemas: {summary or 'none'}", ""]
    told = [step for step in steps if step.result != SAME]
    if told:
        lines += ["| subject | file | result |", "|---|---|---|"]
        lines += [f"| {_cell(step.subject)} | {_cell(step.file.name)} | {step.result} |" for step in told]
    for step in told:
        details = list(_details(step))
        if details:
            further = [f"- and {len(details) - LINES_MAX} more"] if len(details) > LINES_MAX else []
            lines += ["", f"{_code(step.subject)}:", "", *details[:LINES_MAX], *further]
    return "\n".join(lines).rstrip() + "\n"


def _details(step: Step) -> Iterator[str]:
    yield from (f"- refused: {_code(str(reason))}" for reason in step.reasons)
    yield from (f"- checked when {_code(subject)} has its new version" for subject in step.waits_for)
    yield from (f"- {change.change} {_code(change.path)}{_sides(change)}" for change in step.changes)


def _sides(change: Change) -> str:
    sides = [
        _code(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))
        for value in (change.old, change.new)
        if value is not None
    ]
    return f": {' → '.join(sides)}" if sides else ""


def _code(text: str) -> str:
    """Wrap `text` in a code span that its content cannot close."""
    line = " ".join(text.split()) or " "
    if len(line) > CHARACTERS_MAX:
        line = f"{line[:CHARACTERS_MAX]}…"
    fence = "`" * (max(map(len, re.findall("`+", line)), default=0) + 1)
    padding = " " if "`" in (line[0], line[-1]) else ""
    return f"{fence}{padding}{line}{padding}{fence}"


def _cell(text: str) -> str:
    return _code(text).replace("|", "\\|")
