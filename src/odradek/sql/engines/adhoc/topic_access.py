"""Finds the topic that a name in a query means, among those that its user may read."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.sql.engines.adhoc.loop_bridge import LoopBridge
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.topic_source import TopicSource
from odradek.sql.engines.adhoc.topics import Topics
from odradek.sql.errors import Position, SqlError
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog import model
from odradek.sql.language.formats.codecs import Formats


class TopicGuard:
    """Limits a query to the topics of its user. This class allows all of them."""

    def offers_topic(self, topic: str) -> bool:
        return True

    async def read(self, topic: str) -> None:
        """Raises SqlError unless the user may read the topic."""

    async def read_undeclared(self, topic: str) -> None:
        """Like `read`, for a topic that the query names directly."""
        await self.read(topic)


@final
class TopicNames:
    """The topics that one query's user is offered. The methods block, and raise ClientError."""

    def __init__(self, topics: Topics, guard: TopicGuard) -> None:
        self._topics = topics
        self._guard = guard
        self._matches: dict[str, list[str]] = {}

    @cached_property
    def all(self) -> list[str]:
        """The brokers describe every partition for this."""
        return list(filter(self._guard.offers_topic, self._topics.names()))

    def matching(self, name: str) -> list[str]:
        """The topic with this name, or else those that have it in another case."""
        if name not in self._matches:
            is_exact = self._guard.offers_topic(name) and self._topics.exists(name)
            self._matches[name] = [name] if is_exact else matching(name, self.all)
        return self._matches[name]


def infer_stream(
    name: str,
    admin: AdminClient,
    formats: Formats,
    loop: asyncio.AbstractEventLoop,
    guard: TopicGuard,
    sampled: Mapping[TopicPartition, Sequence[int]] | None = None,
) -> model.Source | None:
    """Return a stream with the columns of a topic's sample, or None if there is no such topic. Call this outside the loop's thread.

    The sample also has the records at the `sampled` offsets.
    """
    run = Run()
    bridge = LoopBridge(loop, run)
    topics = Topics(admin, bridge, run)
    topics.sampled_offsets = sampled or {}
    if (topic := find_topic(name, TopicNames(topics, guard).matching(name), None)) is None:
        return None
    bridge.call(guard.read(topic))
    return TopicSource(topic, topics, formats, run).as_stream()


def find_topic(written: str, names: Sequence[str], position: Position | None) -> str | None:
    if len(topics := matching(written, names)) > 1:
        choices = " or ".join(f"`{topic}`" for topic in topics)
        raise SqlError(f"The topic name '{written}' is ambiguous.", position, f"Write {choices}.")
    return next(iter(topics), None)
