"""What a maintainer needs to continue in another process, instead of recomputing its view.

For `SELECT country, count(DISTINCT customer) FROM orders GROUP BY 1`, the scratch store has each country's customers. The nodes have the
rest: that the aggregate stores all its groups, how many those are, and which expressions have failed. A new process builds the same tree
without loading it, and gives each node its `NodeState`.

These structs are valid only for the plan and the code that have saved them. The caller checks both.
"""

from __future__ import annotations

import msgspec


class StateMismatch(Exception):
    """A saved state does not fit the tree of this plan."""


class ArrangementState(msgspec.Struct):
    by: tuple[int, ...]
    row_count: int
    # Whether all lookups by these columns use it.
    serves_lookups: bool


class NodeState(msgspec.Struct, kw_only=True, omit_defaults=True):
    """`signature` identifies the node's class and columns. The fields with defaults belong to the nodes that store something."""

    signature: str
    problem_counts: dict[str, int]
    is_counted: bool
    arrangements: list[ArrangementState]
    stored_count: int | None = None
    stores_all_groups: bool = False
    hot_keys: list[bytes] = []
    top_horizon: bytes = b""
    top_count: int = 0
    value_horizons: list[dict[bytes, bytes]] = []


class ScratchState(msgspec.Struct, kw_only=True):
    """The entries are in a separate file, which is either a SQLite database or MessagePack."""

    is_database: bool
    section_count: int
    prefixes: dict[str, bytes]


class MaintainerState(msgspec.Struct, kw_only=True):
    now_ms: int
    budget_rows: int
    recomputed_sizes: dict[str, int]
    step_counts: dict[str, int]
    stored_steps: list[str]
    has_failing_facts: bool
    # For each aggregate of a join, in the order of building, the inputs that are its dimensions.
    dimensions: list[list[int]]
    # Each node follows its inputs.
    nodes: list[NodeState]
    scratch: ScratchState
