"""Loads a worker's global stores before it joins the group, and keeps them up to date."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, final

from odradek.client import AdminClient, ClientError, OffsetAndMetadata, TopicPartition
from odradek.services.core.completeness import Cause
from odradek.services.upstream.table_watch import TableWatch
from odradek.streams.assignment.partitions import MissingSourceTopics
from odradek.streams.runtime.state.changelog_reader import ChangelogReader, Replica
from odradek.streams.runtime.task_factory import TaskFactory

_CHECK_S: Final = 0.02
_PARTITION_CHECK_S: Final = 10.0


@final
class GlobalStores:
    """After `load`, `follow_new_partitions` is a background task of the worker."""

    def __init__(self, factory: TaskFactory, admin: AdminClient, reader: ChangelogReader) -> None:
        self.replicas: list[Replica] = []
        self._factory = factory
        self._admin = admin
        self._reader = reader

    async def load(self) -> None:
        """Return when every store has reached the end of its topic. The reader must be running."""
        for part in self._factory.global_parts:
            topics = (await self._admin.describe_topics(part.source_topics)).topics
            if missing := [name for name in part.source_topics if name not in topics or not topics[name].partitions]:
                raise MissingSourceTopics(f"the topic {missing[0]} of a global store does not exist, or this user may not describe it")
            partitions = [TopicPartition(name, index) for name, topic in topics.items() for index in topic.partitions]
            state = self._factory.global_state(part, partitions)
            self.replicas.append(Replica(state=state, read_committed=_no_offsets, is_continuous=True, is_global=True))
            self._reader.add(self.replicas[-1])
        while not all(replica.is_caught_up for replica in self.replicas):
            await asyncio.sleep(_CHECK_S)
        for replica in self.replicas:
            self._factory.global_stores |= replica.state.core.stores

    def missed_rows(self, watch: TableWatch) -> set[str]:
        """The warnings of tables that were loaded from topics whose start is deleted. A table that loses records later fails."""
        trimmed = [one for replica in self.replicas for one, start in replica.log_starts.items() if start]
        for partition in trimmed:
            watch.on_started(partition, 0, {})
            watch.note(partition, Cause.DELETED)
        return watch.missed(trimmed)

    async def follow_new_partitions(self) -> None:
        """Start to read the partitions that are added to the topics, until cancelled."""
        while True:
            await asyncio.sleep(_PARTITION_CHECK_S)
            for replica in self.replicas:
                with suppress(ClientError):
                    await self._add_partitions(replica)

    async def _add_partitions(self, replica: Replica) -> None:
        known = replica.state.changelogs
        topics = (await self._admin.describe_topics(sorted({one.topic for one in known}))).topics
        if added := {TopicPartition(name, index) for name, topic in topics.items() for index in topic.partitions} - known.keys():
            self._reader.remove(replica)
            replica.state.changelogs = {**known, **dict.fromkeys(sorted(added), next(iter(known.values())))}
            self._reader.add(replica)

    def close(self) -> None:
        """Save and close the stores."""
        while self.replicas:
            replica = self.replicas.pop()
            try:
                self._reader.remove(replica)
                if replica.is_caught_up:
                    replica.state.core.close()
            finally:
                replica.state.close()


async def _no_offsets() -> dict[TopicPartition, OffsetAndMetadata]:
    return {}
