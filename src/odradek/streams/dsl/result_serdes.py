"""Chooses the serde of an aggregate."""

from __future__ import annotations

from typing import Any

from odradek.streams.dsl.graph import Graph
from odradek.streams.dsl.materialized import Materialized
from odradek.streams.errors import TopologyError
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.serdes.inference import UNKNOWN, WIDENING_LONG, inferred_serde, result_type
from odradek.streams.serdes.serde import Serde


def aggregate_serde(graph: Graph, options: Materialized, aggregation: Aggregation) -> Serde[Any] | None:
    """Use the aggregator's annotation, the initializer's annotation, the application's default, or the class of an initial value."""
    if not callable(aggregation.initializer):
        raise TopologyError(f"the initializer must be a function, such as `lambda: {aggregation.initializer!r:.40}`")
    if options.value is not None:
        return None
    if serde := inferred_serde(result_type(aggregation.adder.function)):
        return serde
    kind = result_type(aggregation.initializer)
    if inferred_serde(kind) is None and graph.default_value_serde is UNKNOWN:
        kind = type(aggregation.initializer())
    return WIDENING_LONG if kind is int else inferred_serde(kind)
