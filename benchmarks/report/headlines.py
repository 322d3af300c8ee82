"""Copies a few figures of the performance page to the README, whichever product wins them."""

from __future__ import annotations

import re
from typing import Final

from benchmarks.report.page import with_sections
from benchmarks.report.worst_loss import worst_loss

# The title, row and metric of each broker figure.
HEADLINES: Final = (
    ("Start until the first acknowledged record, s", "start", "first acknowledged record"),
    ("Memory of an idle node, MiB", "idle", "memory"),
    ("End-to-end p99 at 10 MB/s with TLS, ms", "wide", "end-to-end p99"),
    ("Capacity of one node with TLS and zstd, thousand records/s", "capacity", "records"),
)
# A smaller difference than this factor is a tie.
WIN_FACTOR_MIN: Final = 1.1


def with_headlines(readme: str, page: str) -> str:
    lines = ["| | Odradek | Apache Kafka | Result |", "|---|--:|--:|---|"]
    for title, row, metric in HEADLINES:
        if f"(`{row}`) |" not in page:
            continue
        ours, theirs, ratio, better_is = _cells(page[page.index(f"(`{row}`) |") :], f"{metric}, ")
        # A row without a range has no comparison.
        if "(" in ratio:
            lines.append(f"| {title} | {ours} | {theirs} | {_result(ratio, better_is)} |")
    return with_sections(readme, {"headlines": "\n".join([*lines, "", *_worst_cases(page)])})


def _worst_cases(page: str) -> list[str]:
    load_count, _, _, worst_thread, _ = _cells(page, "Busiest thread, all loads |")
    thread_ratio = _numbers(worst_thread)[0]
    loss = worst_loss(page)
    case = loss.case[0].lower() + loss.case[1:]
    return [
        f"In the worst of {load_count} loads on three nodes, the busiest thread needs **{thread_ratio:.3g} times** as long as Kafka's.",
        f"The worst loss of all is {case}: it costs **{loss.factor:.3g} times** as much as in {loss.family.rival}.",
    ]


def _result(ratio: str, better_is: str) -> str:
    """`ratio` is a median and its range. A range that includes 1 is a tie."""
    values = _numbers(ratio)
    median = values[0]
    factor = max(median, 1 / median)
    if min(values) <= 1 <= max(values) or factor < WIN_FACTOR_MIN:
        return "a tie"
    is_better = (median > 1) == (better_is == "higher")
    rounded = f"{factor:.0f}" if factor >= 10 else f"{factor:.1f}"
    return f"{rounded} times better" if is_better else f"**{rounded} times worse**"


def _numbers(cell: str) -> list[float]:
    return [float(number) for number in re.findall(r"[\d.]+", cell.replace(",", ""))]


def _cells(text: str, prefix: str) -> list[str]:
    """The cells that follow the first table cell with this prefix."""
    line = text[text.index(f"| {prefix}") :].partition("\n")[0]
    return [cell.strip() for cell in line.split("|")[2:-1]]
