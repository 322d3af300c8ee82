"""Stores the plans that no command has: those of a headless server's views, and of views from a release without stored plans.
A headless server also stores the defaults of its other queries here.

They have their own topic, because a replay needs a plan before it reaches any later command, and because a new kind of command would
stop the servers that are not upgraded yet.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any, Final, final

import msgspec

from odradek.client import ClientError, NewTopic
from odradek.sql.engines.streaming.environment import QUERY_DEFAULTS, VIEW_PLAN
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.state import Outcome

log = logging.getLogger("odradek.sql")

_DEFAULTS_PREFIX: Final = "defaults/"


class _Entry(msgspec.Struct, frozen=True, rename="camel"):
    application_id: str
    plan: dict[str, Any]


@final
class PlanArchive:
    """A key identifies the statement that created a view."""

    def __init__(self, cluster: Cluster) -> None:
        self.topic = f"{cluster.settings.topic_prefix}_view_plans"
        # Whether `load` has found the state of a view whose plan it lacks. It checks that only with `only_with_state`.
        self.lacks_plans = False
        self._cluster = cluster
        self._entries: dict[str, _Entry] = {}
        self._unsaved: list[str] = []
        self._defaults: dict[str, list[str]] = {}

    async def load(self, *, only_with_state: bool) -> None:
        """With `only_with_state`, a view whose internal topics were deleted is planned again. Raises ClientError."""
        records = await self._cluster.all_records(self.topic)
        self._entries = {one.key.decode(): msgspec.json.decode(one.value, type=_Entry) for one in records if one.key and one.value}
        defaults = [self._entries.pop(key) for key in list(self._entries) if key.startswith(_DEFAULTS_PREFIX)]
        self._defaults = {entry.application_id: entry.plan[QUERY_DEFAULTS] for entry in defaults}
        if only_with_state:
            topics = set(await self._cluster.topic_names())
            self._entries = {key: one for key, one in self._entries.items() if f"{one.application_id}-state-changelog" in topics}
            prefix = f"{self._cluster.settings.topic_prefix}query_"
            changelogs = [topic for topic in topics if topic.startswith(f"{prefix}VIEW_") and topic.endswith("-state-changelog")]
            self.lacks_plans = len(changelogs) > len({entry.application_id for entry in self._entries.values()})

    def plan(self, key: str) -> dict[str, Any] | None:
        return self._entries[key].plan if key in self._entries else None

    def query_defaults(self, application_id: str) -> list[str]:
        """The defaults of a query that has run. It has none if an earlier release has started it."""
        return self._defaults.get(application_id, [])

    async def save_query_defaults(self, application_id: str, defaults: list[str]) -> None:
        """The query must not start unless this succeeds. Raises ClientError and TimeoutError."""
        await self._write({_DEFAULTS_PREFIX + application_id: _Entry(application_id, {QUERY_DEFAULTS: defaults})})
        self._defaults[application_id] = defaults

    def note(self, key: str, outcome: Outcome) -> None:
        if key not in self._entries and outcome.query_id and outcome.command and VIEW_PLAN in outcome.command.facts:
            self._entries[key] = _Entry(outcome.state.deployments[outcome.query_id].application_id, outcome.command.facts[VIEW_PLAN])
            self._unsaved.append(key)

    async def save(self) -> None:
        """The views run even if this fails, and the next start tries again."""
        keys, self._unsaved = self._unsaved, []
        if not keys:
            return
        try:
            await self._write({key: self._entries[key] for key in keys})
        except (ClientError, TimeoutError) as error:
            log.warning("the plans of views cannot be stored", extra={"topic": self.topic, "reason": str(error) or "timed out"})

    async def _write(self, entries: dict[str, _Entry]) -> None:
        cluster = self._cluster
        async with asyncio.timeout(cluster.timeout_s):
            if not await cluster.partitions([self.topic]):
                await cluster.create_topic(self.topic, NewTopic(1, await cluster.internal_replicas(), {"cleanup.policy": "compact"}))
            for key, entry in entries.items():
                await cluster.producer.send(self.topic, msgspec.json.encode(entry), key=key.encode())
