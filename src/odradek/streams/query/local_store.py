"""Read-only access from Python to the part of a store that one instance has."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any, Final, final

from odradek.streams.query.model import Entry, InvalidQuery, Query, StoreUnavailable
from odradek.streams.query.routing import Router
from odradek.streams.query.scans import StoreCodec
from odradek.streams.records import Windowed
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.status import State
from odradek.streams.stores.segmented import SegmentedSpec

_PAGE_ENTRIES: Final = 1_000


@final
class LocalStore:
    """A store of a started instance. It stays valid across rebalances, and returns copies, which the caller may modify.

    With `stale`, standbys and tasks that are being restored also answer. The methods raise StoreUnavailable if a partition that they need
    is not on this instance or is not ready.
    """

    def __init__(self, instance: Instance, name: str, *, stale: bool = False) -> None:
        """Raises UnknownStore."""
        self._instance = instance
        self._codec = StoreCodec(instance.topology, name)
        self._router = Router(instance)
        self._query = Query(store=name, limit=_PAGE_ENTRIES, allows_stale=stale)

    async def get(self, key: Any, *, as_of: int | None = None, partition: int | None = None) -> Any:
        """Return a key's value, or None. `as_of` needs a versioned store. Pass `partition` if the topic has a custom partitioner."""
        if isinstance(self._codec.spec, SegmentedSpec):
            raise InvalidQuery(f"{self._query.store} is a {self._codec.spec.kind} store; use fetch()")
        found = await self.fetch(key, as_of, as_of, partition=partition)
        return found[-1][1] if found else None

    async def fetch(
        self, key: Any, time_from: int | None = None, time_to: int | None = None, *, partition: int | None = None
    ) -> list[tuple[Any, Any]]:
        """Return a key's windows that start in the time range, or its sessions that overlap it, as pairs of `Windowed` and value."""
        query = replace(self._query, key=self._key(key), time_from=time_from, time_to=time_to)
        return [pair async for pair in self._pairs(query, await self._router.partitions(query, partition))]

    async def range(
        self, start: Any = None, end: Any = None, *, time_from: int | None = None, time_to: int | None = None
    ) -> AsyncIterator[tuple[Any, Any]]:
        """Iterate over this instance's entries from `start` to `end`, both inclusive, in the order of the serialized keys."""
        query = replace(
            self._query,
            key_from=b"" if start is None else self._key(start),
            key_before=None if end is None else self._key(end) + b"\0",
            time_from=time_from,
            time_to=time_to,
        )
        if self._instance.state is not State.RUNNING and not query.allows_stale:
            raise StoreUnavailable(f"the instance is {self._instance.state.value}, so its entries may be incomplete; retry shortly")
        local = await self._router.read_local(replace(query, limit=1), None)
        async for pair in self._pairs(query, local.partitions):
            yield pair

    async def _pairs(self, query: Query, partitions: frozenset[int]) -> AsyncIterator[tuple[Any, Any]]:
        while True:
            page = await self._router.read(query, partitions)
            for entry in page.entries:
                yield self._public_key(entry), self._codec.decode_value(entry.value)
            if page.cursor is None:
                return
            query = replace(query, after=page.cursor)

    def _key(self, key: Any) -> bytes:
        try:
            return self._codec.encode_key(key)
        except (TypeError, ValueError, AttributeError) as error:
            raise InvalidQuery(f"{key!r:.60} is not a valid key of the store {self._query.store}: {error}") from error

    def _public_key(self, entry: Entry) -> Any:
        key = self._codec.decode_key(entry.key)
        if isinstance(self._codec.spec, SegmentedSpec):
            assert entry.start is not None
            assert entry.end is not None
            return Windowed(key, entry.start, entry.end)
        return key
