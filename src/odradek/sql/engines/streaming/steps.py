"""Builds the steps of a plan from the sources upward. Each step is told which columns the steps above it use."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from odradek.sql.engines.streaming import aggregating, joining, reading
from odradek.sql.engines.streaming.flow import Assembly, Flow, StreamFlow, TableFlow, View, tuple_text
from odradek.sql.engines.streaming.realignment import Realignment, realigned
from odradek.sql.engines.streaming.serdes import StateSerde
from odradek.sql.language.analysis.scopes import referenced
from odradek.sql.language.catalog.plan import Aggregate, Derived, Explode, Filter, Join, Project, Read, Rekey, Step
from odradek.sql.language.codegen.compiler import compile_predicate, compile_row
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, Literal
from odradek.streams import Materialized, Serde
from odradek.streams.dsl.materialized import table_store


class StepBuilder:
    """`stored` is the projection whose table pull queries read. It gets a store unless its rows can be computed from an existing one."""

    def __init__(self, assembly: Assembly, stored: Step | None, realignments: Mapping[str, Realignment]) -> None:
        self._assembly, self._stored, self._realignments = assembly, stored, realignments
        self._sources = reading.Sources(assembly)
        # A query that CREATE OR REPLACE can change stores all columns of its table, because its successor may use others.
        self._stores_all = not any(isinstance(step, Join | Aggregate) for step in assembly.steps)

    def build(self, step: Step, needed: Collection[str]) -> Flow:
        assembly = self._assembly
        if isinstance(step, Read):
            return self._read(step, needed)
        if isinstance(step, Derived):
            return reading.derived(assembly, step, self.build(step.input, ()), needed)
        if isinstance(step, Filter):
            return self._filter(step, self.build(step.input, {*needed, *referenced([step.predicate])}))
        if isinstance(step, Project):
            return self._project(step)
        if isinstance(step, Rekey):
            return self._rekey(step, needed)
        if isinstance(step, Explode):
            return self._explode(step, self.build(step.input, {*needed, *referenced(step.calls)}))
        if isinstance(step, Aggregate):
            used = referenced(step.calls) | (referenced(step.group_by) if step.repartitions else set())
            return aggregating.aggregate(assembly, step, self.build(step.input, used))
        assert isinstance(step, Join)
        return self._join(step, needed)

    def _records(self, step: Read, columns: Collection[str]) -> StreamFlow:
        flow = self._sources.read(step, columns)
        realignment = self._realignments.get(step.source.topic)
        return flow if realignment is None else realigned(self._assembly, step, flow, realignment)

    def _updates(self, step: Step, needed: Collection[str]) -> StreamFlow:
        """Return the updates of a table. Those of a source need no store."""
        if isinstance(step, Read):
            records = self._records(step, {column.name for column in step.shape.columns}.intersection(needed))
            # The updates of a key keep their order only if one task repartitions them all.
            self._assembly.app.graph.copartitioned_sources.append(records.stream.sources)
            return records
        if isinstance(step, Rekey):
            updates = self._updates(step.input, needed)
            updates.chain.changes_key = True
            updates.chain.add(self._assembly.counting(step))
            return updates
        flow = self.build(step, needed)
        assert isinstance(flow, TableFlow)
        return flow.changes()

    def _read(self, step: Read, needed: Collection[str]) -> Flow:
        assembly, shape = self._assembly, step.shape
        names = {column.name for column in shape.columns}
        own = names if shape.is_table and self._stores_all else names.intersection(needed)
        flow = self._records(step, own)
        assembly.reserve_names((3 if shape.is_table else 1) + bool(step.prefix))
        if not shape.is_table:
            return flow
        flow.prune(own)
        serde = joining.side_serde(assembly, step, flow.layout) if step.prefix else StateSerde(flow.layout)
        return self._table(flow, step, f"{step.id}-Reduce", f"{step.id}-Table", serde)

    def _table(self, flow: StreamFlow, step: Step, store: str, name: str, serde: Serde[Any]) -> TableFlow:
        options = Materialized(store, key=self._assembly.key_serde(step.shape), value=serde)
        return TableFlow(self._assembly.stream(flow, f"{step.id}-Columns").to_table(options, name=name), flow.layout, View(store))

    def _filter(self, step: Filter, flow: Flow) -> Flow:
        assembly = self._assembly
        accepts = compile_predicate(step.predicate, assembly.scope(flow.layout), assembly.on_error(step), step.clause)
        if isinstance(flow, TableFlow):
            return assembly.derive(flow, step, lambda key, row: row if accepts(row) else None, flow.layout, is_filter=True)
        flow.chain.drop_nulls()
        flow.chain.add(f"if not {flow.chain.bind(accepts)}(row):", "    return", assembly.counting(step))
        return flow

    def _project(self, step: Project) -> Flow:
        assembly, below, columns = self._assembly, step.input, step.shape.columns
        fused = below if isinstance(below, Filter) and not below.shape.is_table else None
        used = referenced([*step.expressions, *([] if fused is None else [fused.predicate])])
        flow = self.build(below if fused is None else fused.input, used)
        compute = compile_row(step.expressions, assembly.scope(flow.layout), assembly.on_error(step), fused.predicate if fused else None)
        if isinstance(flow, TableFlow):
            store = None
            if step is self._stored and flow.view is None:
                store = table_store(assembly.app.graph, Materialized(f"{step.id}-Last"), "", flow.table.key_serde, StateSerde(columns))
            return assembly.derive(flow, step, lambda key, row: compute(row), columns, store=store)
        chain = flow.chain
        if fused is not None:
            chain.drop_nulls()
            chain.add(f"row = {chain.bind(compute)}(row)", "if row is None:", "    return", assembly.counting(fused))
        elif list(step.expressions) != [ColumnRef(column.name) for column in flow.layout]:
            chain.add(f"row = {chain.bind(compute)}(row)")
        chain.add(assembly.counting(step))
        flow.layout = columns
        return flow

    def _rekey(self, step: Rekey, needed: Collection[str]) -> Flow:
        assembly, below = self._assembly, step.input.shape
        if below.is_table:
            # Only the format of a table's key can change.
            flow = self.build(step.input, needed)
            assert isinstance(flow, TableFlow)
            changes = flow.changes()
            changes.chain.changes_key = True
            changes.chain.add(assembly.counting(step))
            assembly.reserve_names(2)
            serde = joining.side_serde(assembly, step, flow.layout)
            return self._table(changes, step, f"{step.id}-Materialize", f"{step.id}-SelectKey", serde)
        flow = self.build(step.input, {*needed, *referenced(step.expressions)})
        assert isinstance(flow, StreamFlow)
        assembly.reserve_names(1)
        chain = flow.chain
        chain.changes_key = True
        if not step.expressions:
            chain.add("key = None")
            chain.add_for_null("key = None")
        elif below.window is None:
            chain.add(f"key = {chain.bind(compile_row(step.expressions, assembly.scope(flow.layout), assembly.on_error(step)))}(row)")
            if step.is_for_join:
                # Protobuf would write a null column as the type's default, and DELIMITED as an unreadable empty record.
                chain.add("if key[0] is None:", "    key = None")
            self._rekey_null(step, flow)
        added = [(index, key) for index, key in enumerate(step.shape.keys) if not step.is_for_join and below.column(key.name) is None]
        if added:
            chain.add(f"row += {tuple_text(f'key[{index}]' for index, _ in added)}")
            flow.layout = [*flow.layout, *step.shape.columns[-len(added) :]]
        chain.add(assembly.counting(step))
        return flow

    def _rekey_null(self, step: Rekey, flow: StreamFlow) -> None:
        """A record with a null value keeps those parts of its new key that depend only on its old key."""
        old = step.input.shape.keys
        names = {key.name for key in old}
        known: list[Expression] = [each if referenced([each]) <= names else Literal(None, None) for each in step.expressions]
        compute = compile_row(known, self._assembly.scope(old), self._assembly.on_error(step))
        flow.chain.add_for_null(f"key = {flow.chain.bind(compute)}(key or {tuple_text('None' for _ in old)})")

    def _explode(self, step: Explode, flow: Flow) -> Flow:
        assert isinstance(flow, StreamFlow)
        assembly, chain = self._assembly, flow.chain
        rows = compile_table_functions(step.calls, assembly.scope(flow.layout), assembly.on_error(step)).rows
        chain.drop_nulls()
        chain.ending = [f"for added in {chain.bind(rows)}(row):", f"    {assembly.counting(step)}", "    forward(key, row + added)"]
        return StreamFlow(assembly.stream(flow, step.id), [*flow.layout, *step.shape.columns[-len(step.calls) :]])

    def _join(self, step: Join, needed: Collection[str]) -> Flow:
        needed = {*needed, *referenced([] if step.foreign_key is None else [step.foreign_key])}
        for read in (each for each in step.walk() if isinstance(each, Read) and each.prefix):
            # A stored row must not be empty or, in the DELIMITED format, a single null.
            if read.source.value_format.name == "DELIMITED" or needed.isdisjoint(column.name for column in read.shape.columns):
                needed.add(f"{read.prefix}ROWTIME")
        if step.is_ordered:
            updates, stream = self._updates(step.right, needed), self.build(step.left, needed)
            assert isinstance(stream, StreamFlow)
            return joining.join_in_order(self._assembly, step, stream, updates, needed)
        # The order decides the generated names, and follows ksqlDB's.
        if step.right.shape.is_table and not step.left.shape.is_table:
            right, left = self.build(step.right, needed), self.build(step.left, needed)
        else:
            left, right = self.build(step.left, needed), self.build(step.right, needed)
        return joining.join(self._assembly, step, left, right, needed)
