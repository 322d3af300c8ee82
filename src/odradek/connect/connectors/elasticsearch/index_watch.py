"""Notices that an index has lost the sink's documents, because it was deleted, recreated or restored.

A run's mark is a hash of the name and the UUIDs of the index that has its latest document. A restore changes one of those UUIDs, and a
copied mapping does not copy them. Aliases and data streams have no mark, because they are expected to drop old indexes.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from http import HTTPStatus
from typing import Final, final
from zlib import crc32

from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.elasticsearch.documents import Action
from odradek.connect.connectors.http_server import HttpServer, ServerUnreachable
from odradek.connect.plugin.positions import TargetPositions, partition_of

# A mark is the name's hash times this, plus the identity.
_IDENTITIES: Final = 1 << 30
_UNKNOWN: Final = 0
_MISSING: Final = -1


@final
class IndexWatch:
    """Its methods raise PositionLost."""

    def __init__(self, server: HttpServer, index_of: Callable[[str], str]) -> None:
        self.positions = TargetPositions(None)
        self._server, self._index_of = server, index_of
        self._latest_indexes: dict[TopicPartition, str] = {}

    async def on_written(self, actions: Iterable[Action]) -> None:
        latest = {(action.record.original_topic, action.record.original_partition): action for action in actions}
        indexes = {partition_of(action.record): action.target for action in latest.values()}
        self._latest_indexes |= indexes
        if any(run.target == 0 for partition, run in self.positions.runs.items() if partition in indexes):
            await self.check()

    async def check(self) -> None:
        """While the cluster is unreachable, the marks stay as they are."""
        identities: dict[str, int] = {}
        with suppress(ServerUnreachable):
            for partition, run in list(self.positions.runs.items()):
                index = self._latest_indexes.get(partition) or self._index_of(partition.topic)
                name_hash, former_identity = divmod(run.target, _IDENTITIES)
                is_marked = name_hash == crc32(index.encode())
                if not is_marked and partition not in self._latest_indexes:
                    continue
                if index not in identities:
                    identities[index] = await self._identity(index)
                self._compare(partition, index, former_identity if is_marked else _UNKNOWN, identities[index])

    def _compare(self, partition: TopicPartition, index: str, former_identity: int, identity: int) -> None:
        if identity == _MISSING and index != self._index_of(partition.topic):
            # A transformation can route records to daily indexes, which expire.
            return
        if _UNKNOWN not in (former_identity, identity) and identity != former_identity:
            change = "deleted" if identity == _MISSING else "recreated or restored"
            raise self.positions.lost(f"The index {index} had the records of {partition}, but it was {change}")
        if identity != _MISSING:
            self.positions.mark(partition, crc32(index.encode()) * _IDENTITIES + (identity or former_identity))

    async def _identity(self, index: str) -> int:
        """It is unknown for an alias, a data stream, and a user who may not read the index's settings."""
        found = await self._server.ask("GET", f"/{index}/_settings/index.uuid,index.history.uuid?flat_settings=true", retries=0)
        if found.status == HTTPStatus.NOT_FOUND and b"index_not_found_exception" in found.content:
            return _MISSING
        try:
            settings = json.loads(found.content)[index]["settings"]
            uuids = f"{settings['index.uuid']} {settings.get('index.history.uuid', '')}"
        except ValueError, KeyError, TypeError:
            return _UNKNOWN
        return crc32(uuids.encode()) % (_IDENTITIES - 1) + 1
