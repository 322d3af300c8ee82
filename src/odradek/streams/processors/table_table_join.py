"""The operators that join two tables by their keys. An update of either table updates the result."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import Getter, Lookup, TableOperator, isolating_rows, value_of
from odradek.streams.stores.store import Change, StoreSpec


class JoinInput(NamedTuple):
    operator: TableOperator
    lookup: Lookup
    is_versioned: bool
    # Whether a row of this table produces a result without a row of the other table.
    is_outer: bool


class TableJoin(TableOperator):
    """The operator that merges the changes of both sides. `side` creates the operators that compute them."""

    def __init__(self, left: JoinInput, right: JoinInput, joiner: UserFunction, store: StoreSpec | None) -> None:
        super().__init__(store)
        self._left, self._right, self._joiner = left, right, joiner

    def enable_old_values(self, force: bool) -> bool:
        self._left.operator.enable_old_values(True)
        self._right.operator.enable_old_values(True)
        return super().enable_old_values(force)

    def _row_function(self, node: NodeContext) -> Callable[[Any, Any, Any], Any]:
        """Return the function from the key and both values to the result, which is None if there is no result row."""
        join, keeps_left, keeps_right = self._joiner.with_key(node.context), self._left.is_outer, self._right.is_outer

        def compute(key: Any, left: Any, right: Any) -> Any:
            has_result = (right is not None or keeps_left) if left is not None else (right is not None and keeps_right)
            return join(key, left, right) if has_result else None

        return compute

    def side(self, is_left: bool, node: NodeContext) -> Process:
        this, other = (self._left, self._right) if is_left else (self._right, self._left)
        # The old result must be the one that was forwarded last, or an aggregate would subtract something that it never added. If both
        # tables have cached updates, the first one to flush therefore must not see those of the other. A cached result store supplies
        # the old result itself.
        node.reads_flushed = self.sends_old and (self.store is None or not self.store.caching)
        context, forward, read, sends_old = node.context, node.forward, other.lookup.open(node), self.sends_old
        in_order = self._row_function(node)
        compute = in_order if is_left else lambda key, right, left: in_order(key, left, right)
        is_versioned, is_outer = this.is_versioned, this.is_outer

        def process(key: Any, change: Change) -> None:
            new, old, is_latest = change
            if is_versioned and not is_latest:
                node.drop("out-of-order")
                return
            row = read(key)
            if row is None and (not is_outer or (new is None and old is None)):
                return
            match, match_timestamp = row or (None, -1)
            # The joiner may modify or return its argument, so the old result gets a separate object.
            result = compute(key, new, match), compute(key, old, row and value_of(read(key))) if sends_old else None, is_latest
            timestamp = context.timestamp
            context.timestamp = max(timestamp, match_timestamp)
            forward(key, result)
            context.timestamp = timestamp

        return isolating_rows(process, node) if sends_old else process

    def __call__(self, node: NodeContext) -> Process:
        if self.store is None:
            return node.forward
        context, write = node.context, self.writer(node)
        return lambda key, change: write(key, change[0], change[1], context.timestamp)

    def lookup(self) -> Lookup:
        if self.store is not None:
            return super().lookup()
        left, right = self._left.lookup, self._right.lookup

        def open_getter(node: NodeContext) -> Getter:
            read_left, read_right, compute = left.open(node), right.open(node), self._row_function(node)

            def get(key: Any, as_of: int | None = None) -> tuple[Any, int] | None:
                left_value, left_timestamp = read_left(key) or (None, -1)
                right_value, right_timestamp = read_right(key) or (None, -1)
                value = compute(key, left_value, right_value)
                return None if value is None else (value, max(left_timestamp, right_timestamp))

            return get

        return Lookup(tuple(dict.fromkeys(left.stores + right.stores)), open_getter)
