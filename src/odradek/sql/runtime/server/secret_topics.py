"""Finds the topics that a read-only user of a users file may not query. No result can be redacted, as a function can reshape a secret."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, final

from odradek.client import ClientError
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.settings import INTERNAL_PREFIX
from odradek.sql.runtime.server.state import State
from odradek.web.connect_topics import topic_kind

# A topic can be recreated, and an empty one can become Connect's at any time.
_VALID_S: Final = 10.0
_EMPTY_VALID_S: Final = 1.0
# A lookup from local state must not wait long for the brokers, so it then uses the previous result.
_RECHECK_S_MAX: Final = 2.0
_CACHED_MAX: Final = 10_000


@final
class SecretTopics:
    def __init__(self, cluster: Cluster, log_topic: str) -> None:
        self._cluster = cluster
        self._log_topic = log_topic
        self._now_s = asyncio.get_running_loop().time
        # The kind of each topic, and when to check it again.
        self._kinds: dict[str, tuple[str, float]] = {}

    async def behind(self, topics: Iterable[str], state: State) -> str | None:
        """Return a topic with secrets that is one of these, or from which queries have written to them. Raises ClientError."""
        pending, seen = set(topics), set[str]()
        while pending:
            seen.add(topic := pending.pop())
            if topic.startswith(INTERNAL_PREFIX) or await self._kind(topic) in ("config", "status"):
                return topic
            pending.update(state.origins.get(topic, ()))
            if topic == self._log_topic:
                # Its entries quote the records of any source.
                pending.update(state.origins, (one.topic for one in state.catalog.sources.values()))
            pending -= seen
        return None

    async def _kind(self, topic: str) -> str:
        kind, due_s = self._kinds.get(topic, (None, 0.0))
        if kind is None:
            kind = await topic_kind(self._cluster.admin, topic)
        elif self._now_s() < due_s:
            return kind
        else:
            with suppress(ClientError, TimeoutError):
                kind = await asyncio.wait_for(topic_kind(self._cluster.admin, topic), _RECHECK_S_MAX)
        if self._kinds.pop(topic, None) is None and len(self._kinds) >= _CACHED_MAX:
            del self._kinds[next(iter(self._kinds))]
        self._kinds[topic] = kind, self._now_s() + (_EMPTY_VALID_S if kind == "empty" else _VALID_S)
        return kind
