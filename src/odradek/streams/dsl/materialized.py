"""Options for the store of a table."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field, replace
from typing import Any, TypeAlias

from odradek.streams.dsl.graph import Graph
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.serdes.inference import ClientSerde, SerdeLike, serde_or
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.key_value import KeyValueSpec
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.versioned import VersionedSpec

AnySerde: TypeAlias = SerdeLike[Any] | ClientSerde | None


@dataclass(frozen=True)
class Materialized:
    """Configures a table's store. Where only the name matters, pass the name itself. Only a named store can be queried."""

    name: str | None = None
    _: KW_ONLY
    key: AnySerde = None
    value: AnySerde = None
    # Whether the store has a changelog topic. Without one, its state is lost when the task moves.
    logging: bool = True
    # Whether updates of a key between two commits are combined into one result.
    caching: bool = True
    in_memory: bool = False
    # How long a window or session store keeps closed windows for queries.
    retention: Duration | None = None
    # Makes the table versioned, and sets how long old versions are kept.
    history: Duration | None = None
    topic_settings: Mapping[str, str] = field(default_factory=dict)


StoreLike: TypeAlias = str | Materialized | None


def materialized(store: StoreLike, key: AnySerde = None, value: AnySerde = None) -> Materialized:
    """Combine an operator's `store`, `key` and `value` arguments."""
    options = store if isinstance(store, Materialized) else Materialized(store)
    return replace(options, key=key if options.key is None else options.key, value=value if options.value is None else options.value)


def spec_arguments(graph: Graph, options: Materialized, prefix: str, key: Serde[Any] | None, value: Serde[Any] | None) -> dict[str, Any]:
    """The arguments that all `StoreSpec` classes share. An unnamed store takes a number. `key` and `value` are the inherited serdes."""
    return {
        "name": graph.names.store(prefix, options.name),
        "key_serde": serde_or(options.key, key) or graph.default_key_serde,
        "value_serde": serde_or(options.value, value) or graph.default_value_serde,
        "logging": options.logging,
        "caching": options.caching,
        "in_memory": options.in_memory,
        "is_queryable": options.name is not None,
        "topic_settings": options.topic_settings,
    }


def table_store(graph: Graph, options: Materialized, prefix: str, key: Serde[Any] | None, value: Serde[Any] | None) -> StoreSpec:
    """The store of a table without windows."""
    if options.retention is not None:
        raise TopologyError("retention applies only to the stores of window aggregations")
    if options.history is not None:
        arguments: dict[str, Any] = spec_arguments(graph, options, prefix, key, value) | {"caching": False}
        return VersionedSpec(history_ms=to_ms(options.history, "history"), **arguments)
    return KeyValueSpec(**spec_arguments(graph, options, prefix, key, value))
