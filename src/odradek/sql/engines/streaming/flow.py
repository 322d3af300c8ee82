"""The state of building a topology: a flow is the output of one step, and the assembly is what all steps share."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.keys import positional_keys
from odradek.sql.engines.streaming.operators import Chain, RowFunction, TableStep
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RowErrorHandler, row_error_handler
from odradek.sql.engines.streaming.serdes import key_serde
from odradek.sql.language.analysis.scopes import scope_of
from odradek.sql.language.catalog.plan import Shape, Step
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.streams import Serde, Stream, Streams, Table
from odradek.streams.dsl.graph import ProcessorStep
from odradek.streams.stores.store import StoreSpec


class View(NamedTuple):
    """How to read a table without a store of its own: apply the functions in order to a key and a value of `store`."""

    store: str
    functions: tuple[RowFunction, ...] = ()


@dataclass(eq=False)
class StreamFlow:
    """`layout` are the columns of the rows after `chain`, whose steps are not in the topology yet."""

    stream: Stream[Any, Any]
    layout: Sequence[Column]
    chain: Chain = field(default_factory=Chain)

    def prune(self, needed: Collection[str]) -> None:
        """Remove the columns that no later step uses, before rows are stored or repartitioned."""
        kept = [index for index, column in enumerate(self.layout) if column.name in needed]
        if len(kept) < len(self.layout):
            self.chain.add(f"row = {tuple_text(f'row[{index}]' for index in kept)}")
            self.layout = [self.layout[index] for index in kept]


@dataclass(eq=False)
class TableFlow:
    table: Table[Any, Any]
    layout: Sequence[Column]
    view: View | None

    def changes(self) -> StreamFlow:
        """Return the stream of the table's updates."""
        table = self.table
        return StreamFlow(Stream(table.graph, table.step, None, None, table.sources), self.layout, Chain(reads_changes=True))


Flow = StreamFlow | TableFlow


def tuple_text(items: Iterable[str]) -> str:
    return f"({''.join(f'{item}, ' for item in items)})"


def picker(layout: Sequence[Column], names: Iterable[str]) -> Callable[[Row], Row]:
    """Return the function that selects columns of a row."""
    places = {column.name: index for index, column in enumerate(layout)}
    indexes = [places[name] for name in names]
    return lambda row: tuple([row[index] for index in indexes])


class Assembly:
    def __init__(self, app: Streams, env: Environment, root: Step, log: Callable[[ProcessingFailure], None]) -> None:
        self.app, self.env, self.log = app, env, log
        self._functions = env.functions.with_settings(env.settings)
        self.steps = list(root.walk())
        # The number of rows that each step has produced, in the order of `steps`.
        self.counts = [0] * len(self.steps)

    def scope(self, layout: Sequence[Column]) -> Scope:
        return scope_of(layout, self._functions)

    def on_error(self, step: Step) -> RowErrorHandler:
        return row_error_handler(self.log, step.id)

    def counting(self, step: Step) -> str:
        """Return the line of a chain that counts a step's row."""
        return f"counts[{self.steps.index(step)}] += 1"

    def key_serde(self, shape: Shape) -> Serde[Any]:
        """Return the serde of a key in internal topics and stores."""
        properties = {name: value for name, value in shape.key_format.properties.items() if name != "schemaId"}
        spec = replace(shape.key_format.without_key_checks(), properties=properties)
        return key_serde(self.env.formats, spec, positional_keys(shape.keys), shape.window)

    def reserve_names(self, count: int) -> None:
        """Use up the numbers of the operators that ksqlDB would add.

        The stores of joins are named by these numbers. Our own operators take none, so fusing them differently renames no topic.
        """
        for _ in range(count):
            self.app.graph.names.node("")

    def stream(self, flow: StreamFlow, name: str) -> Stream[Any, Any]:
        """Add the flow's pending steps to the topology as one operator."""
        stream, chain = flow.stream, flow.chain
        if not chain:
            return stream
        step = ProcessorStep(name, chain.operator(self.counts), changes_key=chain.changes_key, changes_value=not chain.changes_key)
        stream.graph.add(stream.step, step)
        return Stream(stream.graph, step, None, None, stream.sources, stream.needs_repartition or chain.changes_key)

    def derive(
        self,
        flow: TableFlow,
        step: Step,
        compute: RowFunction,
        layout: Sequence[Column],
        *,
        is_filter: bool = False,
        store: StoreSpec | None = None,
    ) -> TableFlow:
        """Add a step that computes a table's rows one by one."""
        parent, view = flow.table, flow.view
        operator = TableStep(parent.operator, store, compute, is_filter, self.counts, self.steps.index(step))
        node = parent.graph.add(parent.step, ProcessorStep(f"{step.id}-Rows", operator))
        table = Table[Any, Any](parent.graph, node, parent.key_serde, None, parent.sources, operator=operator)
        return TableFlow(table, layout, View(store.name) if store else view and View(view.store, (*view.functions, compute)))
