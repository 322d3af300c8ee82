"""Stores for the Processor API. Unlike the stores of tables, they log every write unless `caching=True`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypedDict, TypeVar, Unpack

from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors.api import StoreDefinition
from odradek.streams.serdes.inference import ClientSerde, SerdeLike, serde_for
from odradek.streams.stores.key_value import KeyValueSpec, KeyValueStore
from odradek.streams.stores.session import SessionSpec, SessionStore
from odradek.streams.stores.window import WindowSpec, WindowStore
from odradek.streams.topology.names import checked_name

K = TypeVar("K")
V = TypeVar("V")


class StoreOptions(TypedDict, total=False):
    """These mean the same as in `Materialized`."""

    logging: bool
    caching: bool
    in_memory: bool
    topic_settings: Mapping[str, str]


def key_value_store(
    name: str, *, key: SerdeLike[K] | ClientSerde, value: SerdeLike[V] | ClientSerde, **options: Unpack[StoreOptions]
) -> StoreDefinition[KeyValueStore[K, V]]:
    return StoreDefinition(KeyValueSpec(**_arguments(name, key, value), **options))


def window_store(
    name: str,
    *,
    key: SerdeLike[K] | ClientSerde,
    value: SerdeLike[V] | ClientSerde,
    size: Duration,
    retention: Duration,
    retain_duplicates: bool = False,
    **options: Unpack[StoreOptions],
) -> StoreDefinition[WindowStore[K, V]]:
    size_ms = to_ms(size, "size")
    retention_ms = to_ms(retention, "retention", minimum=max(size_ms, 1))
    if retain_duplicates and options.get("caching"):
        raise TopologyError("a store that retains duplicates has no updates to combine, so caching=True does not apply")
    arguments = _arguments(name, key, value)
    return StoreDefinition(
        WindowSpec(size_ms=size_ms, retention_ms=retention_ms, retains_duplicates=retain_duplicates, **arguments, **options)
    )


def session_store(
    name: str, *, key: SerdeLike[K] | ClientSerde, value: SerdeLike[V] | ClientSerde, retention: Duration, **options: Unpack[StoreOptions]
) -> StoreDefinition[SessionStore[K, V]]:
    return StoreDefinition(SessionSpec(retention_ms=to_ms(retention, "retention", minimum=1), **_arguments(name, key, value), **options))


def _arguments(name: str, key: SerdeLike[Any] | ClientSerde, value: SerdeLike[Any] | ClientSerde) -> dict[str, Any]:
    return {"name": checked_name(name), "key_serde": serde_for(key), "value_serde": serde_for(value)}
