"""What the translation of one query produces besides its text: the scans and the Python functions that DuckDB calls."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, partial
from itertools import count
from typing import Any, NamedTuple, TypeAlias, cast, final

import pyarrow as pa

from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.adhoc.numeric_text import NumericText
from odradek.sql.engines.adhoc.run import Run, size_of
from odradek.sql.engines.adhoc.sources import Source
from odradek.sql.engines.duck.jobs import Callback
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.codegen.writer import ErrorHandler, failing
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import SqlType

# Yields one value for each row of arguments.
Compute: TypeAlias = Callable[[pa.Table], Iterable[Any]]


class Sql(NamedTuple):
    """An expression in DuckDB's syntax. The type is None for a bare NULL."""

    text: str
    type: SqlType | None


class Translated(NamedTuple):
    """A query in DuckDB's syntax. `outputs` has the names that its `columns` have there."""

    text: str
    outputs: Sequence[Sql]
    columns: tuple[Column, ...]


class PythonCall(NamedTuple):
    """A function that DuckDB calls. Compiled code has state and reports to one run, so each run calls `build`."""

    name: str
    parameters: Sequence[str]
    result: SqlType | None
    is_volatile: bool
    build: Callable[[ErrorHandler], Compute]


@dataclass(slots=True)
class SourceUse:
    """One mention of a source in FROM. `used` maps the indexes of the columns that the query names to their names in DuckDB."""

    name: str
    source: Source
    used: dict[int, str] = field(default_factory=dict)
    # None if the query needs no rows.
    bounds: Bounds | None = field(default_factory=Bounds)


@final
class Program:
    def __init__(self, functions: Functions, run: Run, *, name_suffix: str = "") -> None:
        self.functions = functions
        self.semantics = semantics_of(functions)
        self.run = run
        self.on_expression_error = failing(run.on_expression_error) if self.semantics.errors_end_query else run.on_expression_error
        self.sort_keys: dict[Sql, str] = {}
        # The name or the expression of each input of the bound tree that has been written.
        self.values: dict[tree.Input, Sql] = {}
        self.calls: list[PythonCall] = []
        self.callbacks: list[Callback] = []
        self.setup: list[str] = []
        self.numeric_text = NumericText()
        # DuckDB cannot order joins without knowing the sizes of their inputs, so the sources are then loaded first.
        self.has_joins = False
        # DuckDB keeps the order of VALUES in a result, but computes its rows in any order.
        self.has_values_list = False
        self.has_distinct_aggregates = False
        self.has_ordered_callbacks = False
        # False if the translation is valid only for this run.
        self.is_reusable = True
        self._name_suffix = name_suffix
        self._numbers = count(1)
        self._uses: dict[tree.Scan, SourceUse] = {}

    def copy_from(self, other: Program) -> None:
        """Take all that an execution needs from a finished translation."""
        self.setup = list(other.setup)
        self.numeric_text = other.numeric_text
        self.has_joins = other.has_joins
        self.has_distinct_aggregates = other.has_distinct_aggregates
        self.has_ordered_callbacks = other.has_ordered_callbacks
        self._uses = {scan: replace(use) for scan, use in other._uses.items()}
        for call in other.calls:
            self.add_call(call)

    @property
    def uses(self) -> list[SourceUse]:
        return list(self._uses.values())

    def use_of(self, scan: tree.Scan) -> SourceUse:
        if scan not in self._uses:
            used = {index: self.name() for index in sorted(scan.used)}
            # A scan has the object that the query's `Sources` returned.
            self._uses[scan] = SourceUse(self.name("scan"), cast("Source", scan.table), used)
        return self._uses[scan]

    def name(self, prefix: str = "c") -> str:
        """Return a name that is unique in the whole query, so that no reference needs a qualifier."""
        return f"{prefix}{next(self._numbers)}{self._name_suffix}"

    def call(
        self,
        compute: Compute,
        arguments: Sequence[Sql],
        result: SqlType | None,
        *,
        is_volatile: bool = False,
        build: Callable[[ErrorHandler], Compute] | None = None,
    ) -> Sql:
        """Return a call of a Python function. `build` creates `compute` for another run. Without it, the plan is not reused."""
        if build is None:
            self.is_reusable = False
        # Without an argument, a function would not learn the number of rows.
        typed = [(one.text, storage_of(one.type).name) for one in arguments] or [("0", "BIGINT")]
        call = PythonCall(self.name("python"), [name for _, name in typed], result, is_volatile, build or (lambda _: compute))
        self.add_call(call, compute)
        return Sql(f"{call.name}({', '.join(f'CAST({text} AS {name})' for text, name in typed)})", result)

    def add_call(self, call: PythonCall, compute: Compute | None = None) -> None:
        """Without `compute`, the function is built at its first use. Most serve only unusual rows, and are never called."""
        result = call.result
        storage, run = storage_of(result), self.run
        built = cache(partial(call.build, self.on_expression_error))
        may_be_large = result is not None and result.base in ("STRING", "BYTES", "JSON", "JSONB", "ARRAY", "MAP", "STRUCT")

        def evaluate(table: pa.Table) -> pa.Array:
            values, size_bytes = [], 0
            for value in (compute or built())(table):
                run.check()
                values.append(value)
                if may_be_large and (size_bytes := size_bytes + size_of(value)) > run.memory_bytes:
                    raise run.memory_error("An expression", "Compute smaller values.")
            return storage.array(values)

        self.calls.append(call)
        self.callbacks.append(Callback(call.name, call.parameters, storage.name, call.is_volatile, evaluate))
