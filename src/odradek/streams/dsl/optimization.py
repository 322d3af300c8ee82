"""Rewrites the logical graph before it is written to a topology."""

from __future__ import annotations

from odradek.streams.dsl.graph import Graph


def optimize(graph: Graph) -> None:
    """Apply the optimizations that `topology.optimization` selects. This runs again if steps are added later."""
