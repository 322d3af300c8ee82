"""Turns a translated query into a DuckDB job, and DuckDB's plans and errors into the engine's."""

from __future__ import annotations

import json
from collections.abc import Collection, Generator, Iterator
from typing import Any, Final, final

import pyarrow as pa

from odradek.sql.engines.adhoc.program import Program, SourceUse, Translated
from odradek.sql.engines.adhoc.queries import ITERATIONS_MAX
from odradek.sql.engines.adhoc.sources import ColumnBatch, Scan
from odradek.sql.engines.adhoc.text_times import MACRO
from odradek.sql.engines.duck.failures import JobFailed, OutOfMemory
from odradek.sql.engines.duck.jobs import MEMORY_BYTES_MIN, Input, Job, run_job
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.expressions.text_order import KEEP_ORDER_HINT
from odradek.sql.language.types.sql_types import STRING, nested_types

# By DuckDB's wording.
_MESSAGES: Final = {
    "reached maximum value of sequence": f"A recursive CTE did not end within {ITERATIONS_MAX:,} iterations. Check its data for a cycle.",
    "More than one row returned by a subquery": "A subquery that is used as a value returned more than one row.",
    "INT128 with value": "Error computing aggregate SUM: the result is out of range for BIGINT.",
    "Referenced column": "A subquery uses an outer column that a later join provides.",
}
_UNLISTED_STEPS: Final = ("PROJECTION", "RESULT_COLLECTOR", "EXPLAIN_ANALYZE")


@final
class Execution:
    """One run of a query. The constructor plans the scans. The methods block, and raise SqlError."""

    def __init__(
        self, query: Translated, program: Program, spill_bytes: int, *, may_stop_early: bool = False, user: str | None = None
    ) -> None:
        self.columns = query.columns
        self._text = query.text
        self._program = program
        self._user = user
        self._spill_bytes = spill_bytes
        # With two sources, the order of the join matters less than stopping the first scan at the LIMIT.
        self._streams_first = may_stop_early and len(program.uses) <= 2
        self._scans = [
            (use, Scan("no rows", lambda: iter(())) if use.bounds is None else use.source.scan(sorted(use.used), use.bounds))
            for use in program.uses
        ]
        self._row_counts = {use.name: 0 for use in program.uses}

    def _report_numeric_text(self, sequences: Collection[str]) -> None:
        """A column that was declared as text is meant to sort as text. For an inferred one, that is probably a wrong result."""
        program = self._program
        used = [(use.source.columns[index], use.source.is_declared) for use in program.uses for index in use.used]
        inferred = {column.name for column, is_declared in used if not is_declared and STRING in nested_types(column.type)}
        if inferred:
            declared = {column.name for column, is_declared in used if is_declared} - inferred
            for warning in program.numeric_text.warnings(sequences, without_columns=declared):
                program.run.check_fault(f"{warning} {KEEP_ORDER_HINT}")
        for warning in program.numeric_text.warnings(sequences):
            program.run.warn(warning)

    def tables(self, prefix: str = "", *, reads_sources: bool = True) -> Generator[pa.Table]:
        program = self._program
        loaded = [use.name for use in program.uses[self._streams_first :] if program.has_joins and reads_sources]
        job = Job(
            query=self._text,
            prefix=prefix,
            user=self._user,
            keeps_join_order=self._streams_first and program.has_joins,
            spills_distinct=program.has_distinct_aggregates and not program.has_ordered_callbacks,
            setup=[
                *[MACRO] * ("sortable_time(" in self._text),
                *program.setup,
                *(f"CREATE TEMP TABLE {name} AS FROM {name}_input" for name in loaded),
            ],
            inputs=[self._input(use.name + "_input" * (use.name in loaded), use, scan) for use, scan in self._scans],
            callbacks=program.callbacks,
            sequences=program.numeric_text.sequences,
            memory_bytes=program.run.memory_bytes,
            spill_bytes=self._spill_bytes,
        )
        try:
            used = yield from run_job(job, program.run.check)
            self._report_numeric_text(used)
        except JobFailed as error:
            if isinstance(error, OutOfMemory):
                raise LimitExceeded(
                    f"The query needs more than the {max(job.memory_bytes, MEMORY_BYTES_MIN) / (1 << 20):g} MiB of memory and "
                    f"{job.spill_bytes / (1 << 20):g} MiB of disk space that it may use.",
                    hint="Add a WHERE condition, or increase ksql.query.adhoc.max.bytes or ksql.query.adhoc.max.spill.bytes.",
                ) from error
            message = error.message.partition("\n")[0]
            raise SqlError(next((ours for words, ours in _MESSAGES.items() if words in message), message), hint=error.hint) from error

    def explain(self, *, analyze: bool) -> str:
        (table,) = self.tables(f"EXPLAIN ({'ANALYZE, ' * analyze}FORMAT json) ", reads_sources=analyze)
        plan = json.loads(table.column(1)[0].as_py())
        lines = list(_step_lines(plan.get("operator", []) if isinstance(plan, dict) else plan, 0))
        for use, scan in self._scans:
            columns = ", ".join(use.source.columns[index].name for index in sorted(use.used)) or "none"
            lines.append(f"> {scan.label}, columns: {columns}" + f"  [{self._row_counts[use.name]:,} rows]" * analyze)
        return "\n".join(lines)

    def _input(self, name: str, use: SourceUse, scan: Scan) -> Input:
        storages = {use.used[index]: storage_of(use.source.columns[index].type) for index in sorted(use.used)}
        # A relation needs a column even if the query only counts its rows.
        schema = pa.schema([(column, one.arrow) for column, one in storages.items()] or [(f"{use.name}_row", pa.bool_())])

        def batches() -> Iterator[pa.RecordBatch]:
            for rows in filter(None, scan.produce()):
                if isinstance(rows, ColumnBatch):
                    count, arrays = rows
                else:
                    count, arrays = len(rows), [one.array([row[index] for row in rows]) for index, one in enumerate(storages.values())]
                self._row_counts[use.name] += count
                yield pa.RecordBatch.from_arrays(arrays or [pa.nulls(count, pa.bool_())], schema=schema)

        return Input(name, schema, batches())


def _step_lines(steps: list[dict[str, Any]], depth: int) -> Iterator[str]:
    for step in steps:
        name = step.get("name", "").strip()
        if is_listed := name not in _UNLISTED_STEPS:
            count = f"  [{step['intermediate_rows']:,} rows]" if "intermediate_rows" in step else ""
            yield f"{'  ' * depth}> {'read a scan' if name in ('SEQ_SCAN', 'PYTHON_ARROW_SCAN') else name.lower().replace('_', ' ')}{count}"
        yield from _step_lines(step.get("children", []), depth + is_listed)
