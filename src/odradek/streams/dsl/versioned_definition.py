"""The versioned store for the Processor API."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from odradek.streams.dsl.store_definitions import spec_arguments
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors.api import StoreDefinition
from odradek.streams.serdes.inference import ClientSerde, SerdeLike
from odradek.streams.stores.versioned import VersionedSpec, VersionedStore

K = TypeVar("K")
V = TypeVar("V")


def versioned_store(
    name: str,
    *,
    key: SerdeLike[K] | ClientSerde[K],
    value: SerdeLike[V] | ClientSerde[V],
    history: Duration,
    logging: bool = True,
    caching: bool = False,
    in_memory: bool = False,
    topic_settings: Mapping[str, str] | None = None,
) -> StoreDefinition[VersionedStore[K, V]]:
    """A store that keeps each key's versions for `history`, and rejects older writes."""
    if caching:
        raise TopologyError("a versioned store keeps every update, so caching=True does not apply")
    history_ms = to_ms(history, "history")
    arguments = spec_arguments(name, key, value, logging, caching, in_memory, topic_settings)
    return StoreDefinition(VersionedSpec(history_ms=history_ms, **arguments))
