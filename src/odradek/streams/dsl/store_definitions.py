"""Stores for the Processor API. Unlike the stores of tables, they log every write unless `caching=True`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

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


def key_value_store(
    name: str,
    *,
    key: SerdeLike[K] | ClientSerde[K],
    value: SerdeLike[V] | ClientSerde[V],
    logging: bool = True,
    caching: bool = False,
    in_memory: bool = False,
    topic_settings: Mapping[str, str] | None = None,
) -> StoreDefinition[KeyValueStore[K, V]]:
    arguments = spec_arguments(name, key, value, logging, caching, in_memory, topic_settings)
    return StoreDefinition(KeyValueSpec(**arguments))


def window_store(
    name: str,
    *,
    key: SerdeLike[K] | ClientSerde[K],
    value: SerdeLike[V] | ClientSerde[V],
    size: Duration,
    retention: Duration,
    retain_duplicates: bool = False,
    logging: bool = True,
    caching: bool = False,
    in_memory: bool = False,
    topic_settings: Mapping[str, str] | None = None,
) -> StoreDefinition[WindowStore[K, V]]:
    size_ms = to_ms(size, "size")
    retention_ms = to_ms(retention, "retention", minimum=max(size_ms, 1))
    if retain_duplicates and caching:
        raise TopologyError("a store that retains duplicates has no updates to combine, so caching=True does not apply")
    arguments = spec_arguments(name, key, value, logging, caching, in_memory, topic_settings)
    return StoreDefinition(WindowSpec(size_ms=size_ms, retention_ms=retention_ms, retains_duplicates=retain_duplicates, **arguments))


def session_store(
    name: str,
    *,
    key: SerdeLike[K] | ClientSerde[K],
    value: SerdeLike[V] | ClientSerde[V],
    retention: Duration,
    logging: bool = True,
    caching: bool = False,
    in_memory: bool = False,
    topic_settings: Mapping[str, str] | None = None,
) -> StoreDefinition[SessionStore[K, V]]:
    arguments = spec_arguments(name, key, value, logging, caching, in_memory, topic_settings)
    return StoreDefinition(SessionSpec(retention_ms=to_ms(retention, "retention", minimum=1), **arguments))


def spec_arguments(
    name: str,
    key: SerdeLike[Any] | ClientSerde,
    value: SerdeLike[Any] | ClientSerde,
    logging: bool,
    caching: bool,
    in_memory: bool,
    topic_settings: Mapping[str, str] | None,
) -> dict[str, Any]:
    return {
        "name": checked_name(name),
        "key_serde": serde_for(key),
        "value_serde": serde_for(value),
        "logging": logging,
        "caching": caching,
        "in_memory": in_memory,
        "topic_settings": topic_settings or {},
    }
