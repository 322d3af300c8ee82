"""Options for the store of a table."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field, replace
from typing import Any, Literal, TypeAlias

from odradek.streams.dsl.graph import Graph
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.serdes.inference import SourceKey, SourceValue, serde_or
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.expiring import ExpiringSpec
from odradek.streams.stores.key_value import KeyValueSpec
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.versioned import VersionedSpec

AnySerde: TypeAlias = SourceKey[Any] | SourceValue[Any] | None
# With "update", an aggregation combines the updates of a key between two commits into one result. "each" emits all of them.
Emit: TypeAlias = Literal["update", "each"]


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
    # Deletes a key when event time is this far past the key's last update.
    ttl: Duration | None = None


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


def emits_each(emit: object) -> bool:
    """Check an aggregation's `emit` argument."""
    if emit not in ("update", "each"):
        hint = "; pass it to windowed_by()" if emit == "close" else ""
        raise TopologyError(f"an aggregation's emit must be 'update' or 'each', not {emit!r:.40}{hint}")
    return emit == "each"


def reject_ttl(options: Materialized) -> None:
    if options.ttl is not None:
        raise TopologyError(
            "ttl applies only to app.table(), to_table() and the aggregations of a stream without windows. "
            "A table that derives from those follows their deletions, and windows have retention="
        )


def table_store(
    graph: Graph, options: Materialized, prefix: str, key: Serde[Any] | None, value: Serde[Any] | None, *, may_expire: bool = False
) -> StoreSpec:
    """The store of a table without windows. `may_expire` declares that its operator supports a TTL."""
    if not may_expire:
        reject_ttl(options)
    if options.retention is not None:
        raise TopologyError("retention applies only to the stores of window aggregations; to expire the keys of a table, use ttl=")
    if options.ttl is not None:
        if options.history is not None:
            raise TopologyError("the keys of a versioned table cannot expire; remove either ttl= or history=")
        return ExpiringSpec(ttl_ms=to_ms(options.ttl, "ttl", minimum=1), **spec_arguments(graph, options, prefix, key, value))
    if options.history is not None:
        arguments: dict[str, Any] = spec_arguments(graph, options, prefix, key, value) | {"caching": False}
        return VersionedSpec(history_ms=to_ms(options.history, "history"), **arguments)
    return KeyValueSpec(**spec_arguments(graph, options, prefix, key, value))
