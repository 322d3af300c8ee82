"""Lays out a pipeline from top to bottom, in the phases of Sugiyama's method.

Edges that close a cycle are reversed, nodes get rows, and an edge reserves a lane in each row that it crosses, so it never runs through a
node. Each node then moves toward its neighbors. Error topics and lanes give way, which keeps the main path straight.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, count, pairwise
from statistics import fmean
from typing import Final, NamedTuple

from odradek.console.flow.graph import Edge, Pipeline

NODE_WIDTH: Final = 236
COLUMN_GAP: Final = 20
ROW_GAP: Final = 32
MARGIN: Final = 4
# So many nodes fit side by side on a screen of 1,280 pixels.
ROW_NODES_MAX: Final = 4
# An edge that points up is drawn this far from the middle, so that it does not cover one that points down.
_RETURN_OFFSET: Final = 32
# Rows may spread over this width, or over that of the widest row.
_WIDTH_MIN: Final = 3 * NODE_WIDTH + 2 * COLUMN_GAP
_LOW_WEIGHT: Final = 1e-5


class Box(NamedTuple):
    node: str
    x: int
    y: int
    width: int
    height: int


class Drawing(NamedTuple):
    """`boxes` are in reading order. `paths` has the SVG paths of each edge's line and arrowhead."""

    width: int
    height: int
    boxes: list[Box]
    paths: list[tuple[Edge, str, str]]


@dataclass(eq=False, slots=True)
class _Slot:
    """A node, or a lane if `node` is None. `x` is its middle. `above` and `below` have its neighbors, each with a weight."""

    node: str | None
    row: int
    width: int = 0
    x: float = 0
    above: dict[_Slot, float] = field(default_factory=dict)
    below: dict[_Slot, float] = field(default_factory=dict)


def draw(pipeline: Pipeline, heights: Mapping[str, int]) -> Drawing:
    slots = {node: _Slot(node, row, NODE_WIDTH) for node, row in _row_numbers(pipeline).items()}
    chains = {edge: _chain(slots[edge.source], slots[edge.target], _LOW_WEIGHT if edge.style == "error" else 1) for edge in pipeline.edges}
    everything = [*slots.values(), *(lane for chain in chains.values() for lane in chain[1:-1])]
    rows = [[one for one in everything if one.row == number] for number in range(1 + max(one.row for one in everything))]
    width_max = max(_WIDTH_MIN, *(sum(one.width + COLUMN_GAP for one in row) - COLUMN_GAP for row in rows))
    for is_down in (True, False, True, False, True):
        for row in filter(None, rows if is_down else reversed(rows)):
            _place(row, width_max, is_down=is_down)
    left = min(one.x - one.width / 2 for one in everything) - MARGIN
    for one in everything:
        one.x = round(one.x - left)
    tops = list(accumulate((max((heights[one.node] for one in row if one.node), default=0) + ROW_GAP for row in rows), initial=MARGIN))
    return Drawing(
        width=round(max(one.x + one.width / 2 for one in everything)) + MARGIN,
        height=tops[-1] - ROW_GAP + MARGIN,
        boxes=[
            Box(one.node, round(one.x - one.width / 2), tops[one.row], one.width, heights[one.node])
            for row in rows
            for one in row
            if one.node
        ],
        paths=[(edge, *_paths(edge, chain, tops, heights)) for edge, chain in chains.items()],
    )


def _row_numbers(pipeline: Pipeline) -> dict[str, int]:
    targets = {node: [one.target for one in pipeline.edges if one.source == node] for node in pipeline.nodes}
    written = {one.target for one in pipeline.edges}
    seen: set[str] = set()
    order: list[str] = []

    def visit(node: str) -> None:
        if node not in seen:
            seen.add(node)
            for target in reversed(targets[node]):
                visit(target)
            order.insert(0, node)

    for node in sorted(pipeline.nodes, key=lambda one: (one not in written, one), reverse=True):
        visit(node)
    rows: dict[str, int] = {}
    for node in order:
        first = max((row + 1 for other, row in rows.items() if node in targets[other]), default=0)
        rows[node] = next(row for row in count(first) if _has_space(rows, row))
    # A short branch moves down to where it joins a longer one.
    for node in reversed(order):
        last = min((rows[one] - 1 for one in targets[node] if rows[one] > rows[node]), default=rows[node])
        rows[node] = next(row for row in range(last, -1, -1) if row == rows[node] or _has_space(rows, row))
    return rows


def _has_space(rows: Mapping[str, int], row: int) -> bool:
    return list(rows.values()).count(row) < ROW_NODES_MAX


def _chain(source: _Slot, target: _Slot, weight: float) -> list[_Slot]:
    """Link the slots that an edge passes, and return them from top to bottom."""
    top, bottom = sorted((source, target), key=lambda one: one.row)
    chain = [top, *(_Slot(None, row) for row in range(top.row + 1, bottom.row)), bottom]
    for upper, lower in pairwise(chain):
        upper.below[lower] = lower.above[upper] = weight if top is source and len(chain) == 2 else _LOW_WEIGHT
    return chain


def _place(row: list[_Slot], width_max: int, *, is_down: bool) -> None:
    """Order a row by its neighbors' positions, and place it as near to them as fits, by pooling adjacent slots that would overlap."""
    pulls = {one: (one.above if is_down else one.below) or {one: _LOW_WEIGHT} for one in row}
    wanted = {one: fmean([other.x for other in pull], list(pull.values())) for one, pull in pulls.items()}
    row.sort(key=lambda one: round(wanted[one]))
    offsets = list(accumulate(((left.width + right.width) / 2 + COLUMN_GAP for left, right in pairwise(row)), initial=0.0))
    pools: list[tuple[float, float, int]] = []
    for one, offset in zip(row, offsets, strict=True):
        shift, weight, size = wanted[one] - offset, max(pulls[one].values()), 1
        while pools and pools[-1][0] > shift:
            other_shift, other_weight, other_size = pools.pop()
            shift, weight, size = fmean([shift, other_shift], [weight, other_weight]), weight + other_weight, size + other_size
        pools.append((shift, weight, size))
    lowest, highest = (row[0].width - width_max) / 2, (width_max - row[-1].width) / 2 - offsets[-1]
    for one, offset, shift in zip(row, offsets, (shift for shift, _, size in pools for _ in range(size)), strict=True):
        one.x = round(min(max(shift, lowest), highest)) + offset


def _paths(edge: Edge, chain: Sequence[_Slot], tops: Sequence[int], heights: Mapping[str, int]) -> tuple[str, str]:
    is_down = chain[0].node == edge.source
    xs = [one.x + (_RETURN_OFFSET if one.node and not is_down else 0) for one in chain]
    # Edges to different sides leave a node at different points.
    xs[0] += max(-NODE_WIDTH // 3, min(NODE_WIDTH // 3, round((xs[1] - xs[0]) / 4)))
    start = tops[chain[0].row] + heights[edge.source if is_down else edge.target]
    line = f"M{xs[0]} {start}"
    for (before, x), slot in zip(pairwise(xs), chain[1:], strict=True):
        top = tops[slot.row] - ROW_GAP
        line += f"V{top}C{before} {top + ROW_GAP - 10} {x} {top + 2} {x} {top + ROW_GAP - 6}"
    end = tops[chain[-1].row]
    return f"{line}V{end - 1}", f"M{xs[-1]} {end}l-4 -7h8z" if is_down else f"M{xs[0]} {start}l-4 7h8z"
