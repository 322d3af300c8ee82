"""Aggregations of streams and tables without windows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.streams.processors import mistakes
from odradek.streams.processors.copies import unshared
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import Lookup, TableOperator, isolating_rows, value_of
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.store import Change, StoreSpec


@dataclass(frozen=True, slots=True)
class Aggregation:
    """How values are folded into an aggregate. Count and reduce are special cases."""

    initializer: Callable[[], Any]
    adder: UserFunction
    # Only for tables.
    subtractor: UserFunction | None = None
    # Only for session windows.
    merger: UserFunction | None = None

    @staticmethod
    def count() -> Aggregation:
        return Aggregation(
            int,
            UserFunction(lambda key, value, count: count + 1, 2),
            UserFunction(lambda key, value, count: count - 1, 2),
            UserFunction(lambda key, first, second: first + second, 2),
        )

    @staticmethod
    def reduce(reducer: Callable[[Any, Any], Any], subtractor: Callable[[Any, Any], Any] | None = None) -> Aggregation:
        return Aggregation(
            lambda: None,
            UserFunction(lambda key, value, reduced: value if reduced is None else reducer(reduced, value), 2),
            None if subtractor is None else UserFunction(lambda key, value, reduced: subtractor(reduced, value), 2),
            UserFunction(lambda key, first, second: second if first is None else reducer(first, second), 2),
        )

    def functions(
        self, node: NodeContext, replace_adder: Callable[[mistakes.Function], None] | None = None
    ) -> tuple[Callable[[], Any], mistakes.Function]:
        """The initializer, and the adder in the form that takes the key. See `mistakes.checked` for `replace_adder`."""
        return unshared(self.initializer), mistakes.checked(self.adder.with_key(node.context), node, mistakes.is_aggregate, replace_adder)


class StreamAggregate(TableOperator):
    """Aggregates a stream by key. The result's timestamp is the highest one of its records."""

    def __init__(self, store: StoreSpec, aggregation: Aggregation) -> None:
        super().__init__(store)
        self._aggregation = aggregation

    def __call__(self, node: NodeContext) -> Process:
        context, store = node.context, self.open_store(node)

        add: mistakes.Function

        def use(bare: mistakes.Function) -> None:
            nonlocal add
            add = bare

        initializer, add = self._aggregation.functions(node, use)
        write, sends_old = self.writer(node), self.sends_old

        def process(key: Any, value: Any) -> None:
            if key is None or value is None:
                node.drop("null-key" if key is None else "null-value")
                return
            row = store.read(key)
            # The aggregator may modify its argument, so the old value is a separate object.
            old = None if not sends_old else initializer() if row is None else value_of(store.read(key))
            if row is None:
                write(key, add(key, value, initializer()), old, context.timestamp)
            else:
                write(key, add(key, value, row[0]), old, max(row[1], context.timestamp))

        if not (isinstance(store, KeyValueStore) and store.forward_on_flush(node.forward, sends_old)):
            return self.with_expiry(node, process, replaces_rows=False)
        encode_key, get, put = store.encode_key, store.cache.get, store.cache.put

        def process_cached(key: Any, value: Any) -> None:
            if key is None or value is None:
                node.drop("null-key" if key is None else "null-value")
                return
            key_bytes, timestamp = encode_key(key), context.timestamp
            row = get(key_bytes)
            if row is None:
                put(key_bytes, add(key, value, initializer()), timestamp)
            else:
                put(key_bytes, add(key, value, row[0]), timestamp if timestamp > row[1] else row[1])

        return self.with_expiry(node, process_cached, replaces_rows=False)


class TableAggregate(TableOperator):
    """Aggregates a regrouped table: it subtracts the old value and then adds the new one."""

    def __init__(self, store: StoreSpec, aggregation: Aggregation) -> None:
        super().__init__(store)
        self._aggregation = aggregation

    def __call__(self, node: NodeContext) -> Process:
        assert self._aggregation.subtractor is not None
        context, read, write, sends_old = node.context, self.open_store(node).read, self.writer(node), self.sends_old
        initializer, add = self._aggregation.functions(node)
        subtract = self._aggregation.subtractor.with_key(context)

        def process(key: Any, change: Change) -> None:
            if key is None:
                raise ValueError("the key of a grouped table must not be None")
            new, old, _ = change
            row = read(key)
            aggregate, timestamp = (None, context.timestamp) if row is None else (row[0], max(row[1], context.timestamp))
            if old is not None and aggregate is not None:
                aggregate = subtract(key, old, aggregate)
            if new is not None:
                aggregate = add(key, new, initializer() if aggregate is None else aggregate)
            write(key, aggregate, value_of(read(key)) if sends_old else None, timestamp)

        return isolating_rows(process, node)


class CogroupMerge(TableOperator):
    """Merges the changes of the aggregators of a cogroup, which share one store."""

    def __init__(self, parts: list[TableOperator]) -> None:
        super().__init__(None)
        self._parts = parts

    def enable_old_values(self, force: bool) -> bool:
        for part in self._parts:
            part.enable_old_values(force)
        return super().enable_old_values(force)

    def lookup(self) -> Lookup:
        return self._parts[0].lookup()

    def __call__(self, node: NodeContext) -> Process:
        return node.forward
