"""The table format of Kafka's newer scripts (`ToolsUtils.prettyPrintTable`): padded columns, each followed by a tab."""

from __future__ import annotations

from collections.abc import Sequence


def print_tab_table(headings: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    lines = [list(map(str, row)) for row in (headings, *rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        print("".join(f"{cell:<{width}}\t" for cell, width in zip(line, widths, strict=True)))
