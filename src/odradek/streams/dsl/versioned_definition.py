"""The versioned store for the Processor API."""

from __future__ import annotations

from typing import TypeVar, Unpack

from odradek.streams.dsl.store_definitions import StoreOptions
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors.api import StoreDefinition
from odradek.streams.serdes.inference import ClientSerde, SerdeLike, serde_for
from odradek.streams.stores.versioned import VersionedSpec, VersionedStore
from odradek.streams.topology.names import checked_name

K = TypeVar("K")
V = TypeVar("V")


def versioned_store(
    name: str, *, key: SerdeLike[K] | ClientSerde, value: SerdeLike[V] | ClientSerde, history: Duration, **options: Unpack[StoreOptions]
) -> StoreDefinition[VersionedStore[K, V]]:
    """A store that keeps each key's versions for `history`, and rejects older writes."""
    if options.get("caching"):
        raise TopologyError("a versioned store keeps every update, so caching=True does not apply")
    history_ms = to_ms(history, "history")
    return StoreDefinition(
        VersionedSpec(name=checked_name(name), key_serde=serde_for(key), value_serde=serde_for(value), history_ms=history_ms, **options)
    )
