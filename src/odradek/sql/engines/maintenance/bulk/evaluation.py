"""Chooses between DuckDB and Python for each part of a tree, and runs the jobs.

A job's inputs and its result are spooled, so a view needs one DuckDB process at a time, and a failed job has returned no row. The part that
caused the failure is then computed in Python, which also counts its problems.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias, final

import pyarrow as pa

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.adhoc.text_times import MACRO
from odradek.sql.engines.duck.failures import JobFailed
from odradek.sql.engines.duck.jobs import Callback, Job, run_job
from odradek.sql.engines.maintenance.bulk.aggregates import StateQuery, can_group_by, order_text, values_query
from odradek.sql.engines.maintenance.bulk.spool import Spool, batch_of
from odradek.sql.engines.maintenance.bulk.statements import Query, Rows, Statements, key_text
from odradek.sql.engines.maintenance.bulk.translation import NeedsPython, Translation, may_translate
from odradek.sql.engines.maintenance.columns import NotRepresentable, batches_of, changes_of, converted, is_wide, rows_of, slices_of
from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.maintenance.nodes.inner_join import InnerJoin
from odradek.sql.engines.maintenance.nodes.outer_join import OuterJoin
from odradek.sql.engines.maintenance.nodes.row_wise import Stages
from odradek.sql.engines.maintenance.nodes.table import Table
from odradek.sql.engines.maintenance.work import Work
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.operators.accumulators import Partial
from odradek.sql.engines.views.plan import AggregateStep, Step, TopStep
from odradek.sql.engines.views.relations import Call
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import Row, SqlType

log: Final = logging.getLogger(__name__)


class _Result(NamedTuple):
    batches: Spool
    types: Sequence[SqlType]


# Returns None if DuckDB cannot compute what is wanted.
_Finish: TypeAlias = Callable[[Rows, Translation], Query | None]


@final
class Evaluation:
    """Implements `Bulk`."""

    def __init__(self, work: Work, directory: Path, user: str) -> None:
        self._work = work
        self._directory = directory
        self._user = user
        self._in_python: set[Node] = set()

    # What nodes request

    def result(self, node: Node) -> Iterator[ColumnBatch | list[Change]]:
        """Like `rows`, but without decoding what is already in columns."""
        types = [column.type for column in node.columns]
        if isinstance(node, Stages) and node.only_renames and isinstance(table := node.source, Table):
            yield from table.relation.batches([table.column_names[node.copied[position]] for position in range(len(types))])
        elif isinstance(node, Table):
            yield from node.relation.batches(node.column_names)
        elif (found := self._all_rows(node)) is None:
            yield from node.scan()
        else:
            for batch in self._work.pacer.paced(found.batches):
                yield ColumnBatch(batch.row_count, list(map(_in_result, batch.arrays, found.types, types)))

    def rows(self, node: Node) -> Iterator[list[Change]]:
        found = self._all_rows(node)
        return node.scan() if found is None else self._changes(found)

    def _all_rows(self, node: Node) -> _Result | None:
        only_reads = isinstance(node, Table) or (isinstance(node, Stages) and node.only_renames and isinstance(node.source, Table))
        if only_reads or not self._gains(node):
            return None
        return self._run(node, lambda rows, _: Query(rows.values), needs_root=True)

    def rows_where(self, node: Node, condition: Expression) -> Iterator[list[Change]]:
        def finish(rows: Rows, translation: Translation) -> Query:
            test = translation.condition(node, condition, dict(zip(node.columns, rows.values, strict=True)))
            return Query(rows.values, f"WHERE {test or 'true'}")

        found = self._run(node, finish, needs_root=True) if self._gains(node) else None
        return node.scan() if found is None else self._changes(found)

    def ranked_values(self, node: Node, step: AggregateStep, call: Call, limit: int | None) -> Iterator[list[tuple[Change, int]]] | None:
        keys = step.inputs[0].keys

        def finish(rows: Rows, _: Translation) -> Query | None:
            values = dict(zip(node.columns, rows.values, strict=True))
            return values_query(values, keys, call, limit)

        found = self._run(node, finish, needs_root=True) if self._gains(node) else None
        if found is None:
            return None
        return ([((row[:-2], row[-2]), row[-1]) for row in rows] for rows in self._decoded(found))

    def grouped_rows(self, node: Node, step: Step) -> Iterator[list[Change]] | None:
        def finish(rows: Rows, _: Translation) -> Query:
            keys, qualify = ", ".join(map(key_text, rows.values[: step.inputs[0].key_width])), ""
            if isinstance(step, TopStep) and (order := order_text(step.order, dict(zip(node.columns, rows.values, strict=True)))):
                rank = f"{'dense_rank' if step.function == 'DENSE_RANK' else 'rank'}() OVER (PARTITION BY {keys} ORDER BY {order})"
                qualify = f"QUALIFY {rank} <= {step.last} OR count(*) OVER (PARTITION BY {keys}) > {self._work.limits.hot_rows_min}"
            return Query(rows.values, f"{qualify} ORDER BY {keys}")

        if not (can_group_by(step.inputs[0].keys) and node.fits_columns and self._is_large(node)):
            return None
        found = self._run(node, finish, needs_root=False)
        return None if found is None else self._changes(found)

    def first_rows(self, node: Node, step: TopStep, count: int) -> Iterator[list[Change]] | None:
        def finish(rows: Rows, _: Translation) -> Query | None:
            order = order_text(step.order, dict(zip(node.columns, rows.values, strict=True)))
            return Query(rows.values, f"ORDER BY {order} LIMIT {count}") if order else None

        found = self._run(node, finish, needs_root=True) if self._gains(node) else None
        return None if found is None else self._changes(found)

    def partial_states(self, node: Node, step: AggregateStep, *, skips_values: bool = False) -> Iterator[list[Partial]] | None:
        queries: list[StateQuery] = []

        def finish(rows: Rows, _: Translation) -> Query | None:
            queries.append(query := StateQuery(step, rows.values, skips_values=skips_values))
            keys = [key.text for key in query.keys]
            clauses = f"GROUP BY {', '.join([*keys, *query.also_grouped_by]) or '()'}"
            if keys and query.also_grouped_by:
                clauses += f" ORDER BY {', '.join(keys)}"
            return Query(query.values, clauses) if query.is_possible else None

        found = self._run(node, finish, needs_root=True) if self._gains(node) else None
        return None if found is None else queries[-1].states(self._decoded(found))

    def _decoded(self, result: _Result) -> Iterator[list[Row]]:
        for batch in result.batches:
            for part in slices_of(batch, self._work.limits.batch_rows):
                self._work.spend(part.row_count)
                yield rows_of(part, result.types)

    def _changes(self, result: _Result) -> Iterator[list[Change]]:
        for batch in result.batches:
            for changes in changes_of(batch, result.types, self._work.limits.batch_rows):
                self._work.spend(len(changes))
                yield changes

    # The choice

    def _is_translated(self, node: Node) -> bool:
        return node not in self._in_python and may_translate(node)

    def _is_large(self, node: Node) -> bool:
        return node.input_rows() >= self._work.limits.duckdb_rows_min

    def _gains(self, node: Node) -> bool:
        """Sending rows from Python to DuckDB and back is worth it only for a join or an aggregate."""

        def has_work(part: Node) -> bool:
            if not self._is_translated(part):
                return False
            return isinstance(part, Table | InnerJoin | OuterJoin | Groups) or any(map(has_work, part.inputs))

        return has_work(node) and self._is_large(node)

    # Jobs

    def _run(self, root: Node, finish: _Finish, *, needs_root: bool) -> _Result | None:
        """With `needs_root`, return None instead of sending the rows of the root from Python to DuckDB."""
        computed = cache(self._spooled)
        while not needs_root or self._gains(root):
            translation = Translation(Statements(self._work), self._in_python, computed)
            try:
                rows = translation.rows(root)
                if (query := finish(rows, translation)) is None:
                    return None
                result = self._execute(translation.statements, rows, query)
            except NeedsPython as error:
                blamed = {error.node}
            except (JobFailed, NotRepresentable) as error:
                log.info("computing a part of a view in Python, because DuckDB cannot: %s", str(error).partition("\n")[0][:300])
                blamed = translation.statements.failed or set(translation.overflowing) or {root}
            else:
                if not (blamed := translation.statements.failed):
                    _mark_counted(translation.translated)
                    return result
            if blamed <= self._in_python or isinstance(root, Table):
                return None
            self._in_python |= blamed
        return None

    def _spooled(self, node: Node) -> Spool:
        types, size = [column.type for column in node.columns], self._work.limits.batch_rows
        return self._spool(batch for changes in node.scan() for batch in batches_of(changes, types, size))

    def _spool(self, batches: Iterable[ColumnBatch]) -> Spool:
        return Spool(batches, self._directory, self._work.limits.spool_memory_bytes)

    def _execute(self, statements: Statements, rows: Rows, query: Query) -> _Result:
        limits, program = self._work.limits, statements.program
        text = statements.select(query.values, rows.text, query.clauses, is_streamed=False).text[1:-1]
        uses_macro = any("sortable_time(" in statement for statement in (text, *statements.tables))
        job = Job(
            query=text,
            user=f"view of {self._user}",
            setup=[*[MACRO] * uses_macro, *program.setup, *statements.tables],
            streams_result=True,
            inputs=statements.inputs,
            callbacks=list(map(_checked, program.callbacks)),
            spills_distinct=any("count(DISTINCT" in statement for statement in (text, *statements.tables)),
            memory_bytes=limits.duckdb_memory_bytes,
            spill_bytes=limits.duckdb_spill_bytes,
        )
        self._work.job_count += 1
        batches = (batch_of(table) for table in run_job(job, self._work.pacer.offer_pause) if len(table))
        width = len(query.values)
        return _Result(
            self._spool(batch._replace(arrays=batch.arrays[:width]) for batch in batches), [value.type for value in query.values]
        )


def _checked(callback: Callback) -> Callback:
    def evaluate(table: pa.Table) -> pa.Array:
        try:
            return callback.evaluate(table)
        except SqlError as error:
            raise NotRepresentable(error.message) from error

    return callback._replace(evaluate=evaluate)


def _mark_counted(nodes: Iterable[Node]) -> None:
    for node in nodes:
        if not node.is_counted:
            node.problems.counts.clear()
            node.is_counted = True


def _in_result(array: pa.Array, actual: SqlType, planned: SqlType) -> pa.Array:
    return array if is_wide(planned) and pa.types.is_decimal(array.type) else converted(array, actual, planned)
