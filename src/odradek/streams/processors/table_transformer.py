"""`Table.transform_values`: a value mapper with access to stores and record metadata."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Generic, NoReturn, TypeVar

from odradek.streams.processors.api import ProcessorContext
from odradek.streams.processors.node import NodeContext
from odradek.streams.processors.tables import DerivedTable, TableOperator
from odradek.streams.stores.store import StoreSpec

K = TypeVar("K")
V = TypeVar("V")
VOut = TypeVar("VOut")


class ValueTransformer(ABC, Generic[K, V, VOut]):
    """Computes a table's values. Each task creates its own instances. The context cannot forward records."""

    context: ProcessorContext[Any, Any]

    def init(self, context: ProcessorContext[Any, Any]) -> None:
        """Get stores here."""

    @abstractmethod
    def transform(self, key: K, value: V | None) -> VOut | None:
        """Return the new value, or None to delete the row. Unlike a mapper, this is also called for deletions."""

    def close(self) -> None:
        """Release resources."""


class TableTransformValues(DerivedTable):
    computes_deletions = True

    def __init__(self, parent: TableOperator, store: StoreSpec | None, supplier: Callable[[], ValueTransformer[Any, Any, Any]]) -> None:
        super().__init__(parent, store)
        self._supplier = supplier

    def row_function(self, node: NodeContext) -> Callable[[Any, Any], Any]:
        transformer = self._supplier()
        transformer.context = context = ProcessorContext[Any, Any](replace(node, forward=_reject_forwarding, children={}))
        # The node can be a join that looks up several tables, each with a transformer.
        node.on_start = _both(node.on_start, lambda: transformer.init(context))
        node.on_close = _both(node.on_close, transformer.close)
        return transformer.transform


def _both(first: Callable[[], object] | None, second: Callable[[], object]) -> Callable[[], object]:
    return second if first is None else lambda: (first(), second())


def _reject_forwarding(key: Any, value: Any) -> NoReturn:
    raise ValueError("a ValueTransformer cannot forward records; return the value instead")
