"""Formats a report as a table for the terminal or for a Markdown page."""

from __future__ import annotations

import statistics
from collections.abc import Sequence
from typing import Final

from benchmarks.report.comparison import Better, Metric, Report, RowResult

NOTHING: Final = "–"


def figure_text(figure: float) -> str:
    """About three significant digits, without an exponent: 0.012, 1.23, 123, 1,230."""
    if figure == 0:
        return "0"
    magnitude = abs(figure)
    if magnitude >= 100:
        return f"{figure:,.0f}"
    if magnitude >= 10:
        return f"{figure:.1f}"
    if magnitude >= 1:
        return f"{figure:.2f}"
    return f"{figure:.3f}" if magnitude >= 0.01 else f"{figure:.4f}"


def median_text(figures: Sequence[float]) -> str:
    return figure_text(statistics.median(figures)) if figures else NOTHING


def spread_text(figures: Sequence[float]) -> str:
    """The median, followed by the minimum and maximum if there is more than one run."""
    if len(figures) < 2:
        return median_text(figures)
    return f"{median_text(figures)} ({figure_text(min(figures))}–{figure_text(max(figures))})"


def text_table(report: Report, against: str) -> str:
    def cells(row: RowResult, metric: Metric) -> list[str]:
        columns = [row.runs_of(report.measured, metric), row.runs_of(against, metric), row.ratios_of(report.measured, against, metric)]
        return [f"{metric.name}, {metric.unit}", *map(spread_text, columns)]

    heading = ["", report.measured, against, "ratio"]
    blocks = [[cells(row, metric) for metric in row.metrics] for row in report.rows]
    widths = [max(map(len, column)) for column in zip(heading, *(line for block in blocks for line in block), strict=True)]
    text = [_aligned(heading, widths)]
    for row, block in zip(report.rows, blocks, strict=True):
        text += [row.title, *(_aligned(line, widths) for line in block), *(f"  not measured: {failure}" for failure in row.failures)]
    return "\n".join(text) + "\n"


def _aligned(cells: Sequence[str], widths: Sequence[int]) -> str:
    return ("  " + "  ".join(cell.ljust(width) for cell, width in zip(cells, widths, strict=True))).rstrip()


def markdown_table(report: Report, against: str) -> str:
    lines = [f"| Workload | Figure | {report.measured} | {against} | Ratio | Better is |", "|---|---|--:|--:|--:|---|"]
    for row in report.rows:
        for index, metric in enumerate(row.metrics):
            cells = [
                "" if index else f"{row.title} (`{row.row}`)",
                f"{metric.name}, {metric.unit}",
                *(median_text(row.runs_of(name, metric)) for name in (report.measured, against)),
                spread_text(row.ratios_of(report.measured, against, metric)),
                "higher" if metric.better is Better.MORE else "lower",
            ]
            lines.append(f"| {' | '.join(cells)} |")
    failures = [f"\nNot measured: `{row.row}`, {failure}." for row in report.rows for failure in row.failures]
    return "\n".join([*lines, *failures]) + "\n"
