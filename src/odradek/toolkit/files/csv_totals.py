"""Recognizes the row of totals with which reports and spreadsheets end. It would double every sum, but it may be data, so it is kept."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from odradek.toolkit.files.csv_rows import Row

# The labels of spreadsheets in common languages, and that of pandas' margins.
_LABEL: Final = re.compile(
    r"\W*(all$|(grand|sub|overall)?\W?(tota+l[ste]?|sum|summ?[ae]|somm?[ae]|gesamt\w*|insgesamt|ergebnis|celkem|razem|итого|[合総总][計计])\b)",
    re.IGNORECASE,
)
_AMOUNT: Final = re.compile(r"\W{0,3}\d[\d\W]*")


def noting_totals(rows: Iterable[Row], name: str, on_note: Callable[[str], None]) -> Iterator[Row]:
    """The last row counts if it has a number, and either such a label or the only empty first cell."""
    count, unlabeled_count, last = 0, 0, None
    for last in rows:
        count += 1
        unlabeled_count += not next(iter(last.cells.values())).strip()
        yield last
    if last is None or count == 1:
        return
    cells = [one.strip() for one in last.cells.values()]
    has_label = any(map(_LABEL.match, cells))
    if any(map(_AMOUNT.fullmatch, cells)) and (has_label or (unlabeled_count == 1 and not cells[0])):
        on_note(
            f"{name}: the last row, {last.delimiter.join(cells)[:60]!r} in line {last.line:,}, looks like a row of totals. "
            "It is loaded like the others, so exclude it from sums, or load the file without it into a new topic"
        )
