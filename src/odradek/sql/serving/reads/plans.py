"""The plan of a client's query, and the one cache of plans.

A plan has no offset and no permission, and no run changes it. Its key has the user, the functions with every setting that the binder
reads, and the query's shape. It ends when the catalog changes, and with the year, on which a date with a two-digit year depends.
"""

from __future__ import annotations

import threading
import time
from calendar import timegm
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple, final

from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.fingerprints import is_identical
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.bound_queries import BoundQuery, UsedColumns
from odradek.sql.serving.reads.duckdb_plans import Translation
from odradek.sql.serving.reads.query_shapes import Shape
from odradek.sql.serving.reads.rows.row_plans import RowPlan
from odradek.sql.serving.reads.rows.row_runs import ROWS_MAX
from odradek.sql.serving.reads.table_scans import TableScan

PLANS_MAX: Final = 512
# The plans of one shape, which differ in their fixed literals.
VARIANTS_MAX: Final = 16
# For all plans together. A size is about a tenth of the bytes that a plan holds.
SIZE_MAX: Final = 3_000_000
PLAN_SIZE_MAX: Final = 100_000


class Route(StrEnum):
    """The values are the names in EXPLAIN."""

    CONSTANT = "constant"
    LOOKUP = "lookup"
    INDEX = "index"
    SMALL_TABLE = "small table"
    COLUMN_SCAN = "column scan"
    DUCKDB = "DuckDB"
    FOLLOW = "follow"
    # ksqlDB's streaming planner, which does not use the binder.
    STREAMING = "streaming"


def _end_of_year_s() -> float:
    return timegm((time.gmtime().tm_year + 1, 1, 1, 0, 0, 0))


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class ReadPlan:
    """A run that finds too many rows for `rows` continues with `scan`, or else with DuckDB."""

    route: Route
    # None if only DuckDB's route can find the sources, because one may be a topic.
    columns: tuple[Column, ...] | None = None
    # The declared sources, their sorted names, and the names of those that had state stores or a copy.
    sources: Sequence[Source] = ()
    names: tuple[str, ...] = ()
    stored: frozenset[str] = frozenset()
    # Those that it reads from the statement's versions.
    versioned: frozenset[str] = frozenset()
    # The names of the small tables among them. None if the plan does not depend on that.
    small: frozenset[str] | None = None
    # Those of the query that was bound. Another query may have other values at the indexes in `variables`.
    literals: Sequence[Literal] = ()
    variables: frozenset[int] = frozenset()
    expires_s: float = field(default_factory=_end_of_year_s)
    is_light: bool = False
    # Whether the settings for ksqlDB's pull queries apply.
    is_pull: bool = False
    # What the text of the query deserves a warning for.
    warnings: Sequence[str] = ()
    # Those of them that concern its labels, which are fixed literals.
    label_warnings: Sequence[str] = ()
    # None if it reads no followed table, or if `columns` is None.
    used: UsedColumns | None = None
    rows: RowPlan | None = None
    scan: TableScan | None = None
    translation: Translation | None = None
    # Whether it is DuckDB's plan for the large results of another plan.
    is_fallback: bool = False

    def steps(self) -> list[str]:
        """The lines of EXPLAIN, on any route but DuckDB's."""
        if self.rows is None:
            return [] if self.scan is None else [f"> {self.scan.label}"]
        if not self.rows.accesses:
            return ["> compute the result without a table"]
        otherwise = Route.DUCKDB if self.scan is None else "a scan"
        return [*(f"> {access.label}" for access in self.rows.accesses), f"With more than {ROWS_MAX:,} rows, the query uses {otherwise}."]

    def fits(self, literals: Sequence[Literal]) -> bool:
        """For a query of the same shape. DuckDB's plan binds its filters again, so their types may differ in size."""
        for index, (own, given) in enumerate(zip(self.literals, literals, strict=True)):
            if index not in self.variables:
                is_alike = is_identical(own, given)
            elif self.translation is not None:
                is_alike = (own.type and own.type.base) == (given.type and given.type.base)
            else:
                is_alike = own.type == given.type and type(own.value) is type(given.value)
            if not is_alike:
                return False
        return time.time() < self.expires_s


class Planned(NamedTuple):
    """A plan, and what one query adds to it. `query` has its plain views expanded and its clock fixed."""

    plan: ReadPlan
    query: Query
    shape: Shape
    # None if the plan must not be cached.
    key: Hashable | None
    # The values of the literals, and the arguments that follow from them.
    literals: Row = ()
    arguments: Row = ()
    # Set if the query was bound just now, and DuckDB's route may use the tree.
    bound: BoundQuery | None = None


@final
class PlanCache:
    """Any thread may use it. The plans of the least recently used shape are evicted first."""

    def __init__(self) -> None:
        self.reuse_count = 0
        # It is a part of each key, so a plan that a thread finishes after `clear` is never found.
        self.generation = 0
        self._lock = threading.Lock()
        self._plans: OrderedDict[Hashable, list[tuple[ReadPlan, int]]] = OrderedDict()
        self._count = 0
        self._size = 0

    def clear(self) -> None:
        with self._lock:
            self.generation += 1
            self._plans.clear()
            self._count = self._size = 0

    def find(self, key: Hashable | None, literals: Sequence[Literal], accepts: Callable[[ReadPlan], bool]) -> ReadPlan | None:
        """Return the newest plan that fits."""
        with self._lock:
            variants = self._plans.get(key, [])
            if variants:
                self._plans.move_to_end(key)
        return next((plan for plan, _ in variants if plan.fits(literals) and accepts(plan)), None)

    def keep(self, key: Hashable | None, plan: ReadPlan, size: int) -> None:
        if key is None or size > PLAN_SIZE_MAX:
            return
        with self._lock:
            variants = [(plan, size), *self._remove(key)][:VARIANTS_MAX]
            self._plans[key] = variants
            self._count += len(variants)
            self._size += sum(size for _, size in variants)
            while self._count > PLANS_MAX or self._size > SIZE_MAX:
                self._remove(next(iter(self._plans)))

    def _remove(self, key: Hashable) -> list[tuple[ReadPlan, int]]:
        variants = self._plans.pop(key, [])
        self._count -= len(variants)
        self._size -= sum(size for _, size in variants)
        return variants
