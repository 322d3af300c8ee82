"""Keeps a flow from writing a record whose schema id means another schema in the target (`core.schema_ids`).

It reads the topics of both registries, so it needs no registry address. Records without a schema id cost no request.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from odradek.base.cache_eviction import make_room
from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.schema_ids import SchemaEntry, SchemaIds, SchemaUse, schema_entry, schema_uses
from odradek.mirror.topic_tail import TopicTail
from odradek.records.record import Record

log = logging.getLogger("odradek.mirror")

# Binary data can look like any number of ids.
_USES_REMEMBERED_MAX: Final = 10_000
# How long an id that only the source has is copied without reading the target's registry again.
_MISSING_S: Final = 1.0
_REMEDY: Final = (
    "import the source's schemas into an empty registry, or set schema.check.enabled=false if readers use the source's registry"
)


class Conflict(NamedTuple):
    """`position` is the index of the first record that must not be copied."""

    position: int
    reason: str


@final
class Registry:
    """The schema ids in one cluster."""

    def __init__(self, admin: AdminClient, topic: str) -> None:
        self.ids = SchemaIds()
        self.tail = TopicTail(admin, topic, lambda record: self.ids.replay(record.key or b"", record.value), self.ids.clear)


@final
class SchemaGuard:
    """The methods raise ClientError."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient) -> None:
        self._flow = flow
        self._source = Registry(source, flow.source_schemas_topic)
        self._target = Registry(target, flow.target_schemas_topic)
        # When each use has to be checked again.
        self._accepted_until_s: dict[tuple[str, SchemaUse], float] = {}
        self._read_s = float("-inf")
        self._is_denied = False
        self._topics_reported: set[str] = set()

    async def first_conflict(self, topic: str, records: Sequence[ConsumerRecord | Record], fetched_s: float) -> Conflict | None:
        """`fetched_s` is a loop time at which the records had arrived. Their schemas were registered before that."""
        if not self._flow.checks_schemas:
            return None
        if self._flow.naming.in_target(topic) == self._flow.target_schemas_topic:
            return await self._first_redefinition(records, fetched_s)
        for position, record in enumerate(records):
            key, value = record.key, record.value
            if not (record.headers or (value and value[0] == 0) or (key and key[0] == 0)):
                continue
            for use in schema_uses(key, value, record.headers):
                if self._accepted_until_s.get((topic, use), float("-inf")) > fetched_s:
                    continue
                if reason := await self._check(topic, use, fetched_s):
                    return Conflict(position, reason)
        return None

    async def _check(self, topic: str, use: SchemaUse, fetched_s: float) -> str | None:
        await self._catch_up(fetched_s)
        valid_s = self._flow.refresh_interval_ms / 1_000
        entry = None if self._is_denied else self._source.ids.meant_by(use, topic)
        if entry is not None and self._target.tail.exists and not self._target.ids.has(entry):
            if other := self._target.ids.conflict_with(entry):
                return _conflict(entry, other)
            valid_s = _MISSING_S
            self._report_missing(topic, entry)
        make_room(self._accepted_until_s, _USES_REMEMBERED_MAX)
        self._accepted_until_s[topic, use] = fetched_s + valid_s
        return None

    async def _first_redefinition(self, records: Sequence[ConsumerRecord | Record], fetched_s: float) -> Conflict | None:
        """The topic of a stopped registry can have schemas of its own."""
        await self._catch_up(fetched_s)
        for position, record in enumerate(records):
            if (entry := schema_entry(record.value)) and (other := self._target.ids.conflict_with(entry)):
                return Conflict(position, _conflict(entry, other))
        return None

    async def _catch_up(self, fetched_s: float) -> None:
        now_s = asyncio.get_running_loop().time()
        # Each denied request is audited, so it is not repeated for every record.
        if self._read_s >= fetched_s or (self._is_denied and now_s < self._read_s + self._flow.refresh_interval_ms / 1_000):
            return
        self._read_s = now_s
        try:
            await self._target.tail.catch_up()
            if self._target.tail.exists:
                await self._source.tail.catch_up()
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            if not self._is_denied:
                log.warning(
                    "schema ids are not being checked",
                    extra={
                        "flow": str(self._flow),
                        "reason": str(error),
                        "help": "grant the mirror Read on both registries' topics, or set schema.check.enabled=false",
                    },
                )
            self._is_denied = True
        else:
            self._is_denied = False

    def _report_missing(self, topic: str, entry: SchemaEntry) -> None:
        if topic not in self._topics_reported:
            self._topics_reported.add(topic)
            details = {"flow": str(self._flow), "topic": topic, "schema_id": entry.schema_id, "subject": entry.subject}
            log.warning(
                "the target's registry does not have the schema of a copied record yet",
                extra={
                    **details,
                    "help": "unless _schemas is mirrored too, import the schema before that registry assigns its id to another one",
                },
            )


def _conflict(entry: SchemaEntry, other: SchemaEntry) -> str:
    meanings = f"the schema id {entry.schema_id} belongs to {entry.subject} in the source"
    return f"{meanings}, and to another schema of {other.subject} in the target; {_REMEDY}"
