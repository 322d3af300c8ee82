"""Which persistent queries let Streams adopt the partitioner of their producers, and realign input that has none."""

from __future__ import annotations

from typing import Final

from odradek.sql.language.catalog.plan import Aggregate, Join, Step

# The default with which every key is checked. The state of an older query may already have a key in two tasks.
PLACED_INPUT: Final = "placed-input"


def keeps_state(root: Step) -> bool:
    return any(isinstance(step, Aggregate | Join) or step.shape.is_table for step in root.walk())
