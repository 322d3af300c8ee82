"""Lists, discards and retries dead letter queue (DLQ) records. A retry sends each record through the connector once.

Connectors can share a DLQ topic. Each sees the records that name it in their headers, and those that name no connector.
"""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.base.json_value import JsonObject, JsonValue
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.connect.client_settings import ClientSettings
from odradek.connect.converters.choice import converter_for
from odradek.connect.core.configs import Config
from odradek.connect.core.connector_settings import LETTERS_TOPIC, SinkSettings
from odradek.connect.core.isolation import calls_in_process
from odradek.connect.core.letters import NAME_PREFIX, RANGES_MAX, Letter, Marks, letter_of
from odradek.connect.launching.task_process import call_in_process
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind
from odradek.connect.tasks.position_backup import read_topic_ids
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.isolated import isolated
from odradek.connect.worker.letter_trial import retried
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.access.caller import Caller
from odradek.web.refusal import HttpRefusal

# Only this many records are listed, oldest first. More than that indicates a systemic problem rather than individual bad records.
LETTERS_MAX: Final = 10_000
DECODE_S: Final = 120.0
READ_S: Final = 5.0
PARTITION: Final = "partition"
TOPIC: Final = "topic"
TOPIC_ID: Final = "id"
_ID: Final = re.compile("([0-9]{1,18}):([0-9]{1,18})")


@final
@dataclass(frozen=True, slots=True)
class _Box:
    """A connector's DLQ topic. The topic ID matters because a recreated topic has different records at the same offsets."""

    connector: str
    topic: str
    topic_id: str
    partition_count: int


@final
class LetterBox:
    """Manages the DLQs of all connectors. Only the leader does so, which prevents concurrent retries of the same record."""

    def __init__(self, connectors: Connectors, client: ClientSettings) -> None:
        self._connectors = connectors
        self._client = client
        self._trying: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def listed(self, name: str, caller: Caller) -> list[JsonObject]:
        """Return the records that were neither successfully retried nor discarded, oldest first and decoded for display."""
        box = await self._box(name, caller)
        marks = self._marks(box)
        waiting = [(one, one.offset in marks[one.partition].being_tried) for one in await self._waiting(box)]
        config, worker = self._connectors.resolved(name), self._client.worker
        # A converter blocks while it waits for its registry.
        decode = partial(_all_decoded, config, worker, waiting)
        try:
            if waiting and calls_in_process(SinkConnector, config, worker):
                return await call_in_process(decode, DECODE_S)
            return await isolated(decode, DECODE_S, name)
        except (ConnectError, TimeoutError) as error:
            raise HttpRefusal(500, f"The DLQ records cannot be decoded: {str(error) or 'it takes too long'}") from error

    async def _box(self, name: str, caller: Caller) -> _Box:
        await self._connectors.lead()
        config = self._connectors.config(name)
        topic = config.get(LETTERS_TOPIC, "").strip()
        if not topic:
            raise HttpRefusal(400, f"The connector {name} has no dead letter queue: set {LETTERS_TOPIC}")
        caller.require(AclOperation.READ, ResourceKind.TOPIC, topic)
        try:
            # Another worker may have been the leader until now.
            await self._connectors.store.catch_up()
            async with Admin(settings=self._client.of_connector(config).admin()) as admin:
                found = (await admin.describe_topics([topic])).topics.get(topic)
        except (ClientError, StoreFailed) as error:
            raise HttpRefusal(500, f"The topic {topic} cannot be read: {error}") from error
        if found is None or found.error_code != ErrorCode.NONE:
            # The topic is only created with the first DLQ record.
            return _Box(name, topic, "", 0)
        return _Box(name, topic, str(found.topic_id), len(found.partitions))

    async def _waiting(self, box: _Box, ids: frozenset[str] | None = None) -> list[Letter]:
        """The oldest open records. With `ids`, only those, wherever they are in the topic."""
        if not box.partition_count:
            return []
        config, marks, found = self._connectors.config(box.connector), self._marks(box), list[Letter]()
        topics = settings_from(SinkSettings, config).topics
        settings = self._client.of_connector(config).consumer({"auto.offset.reset": "earliest", "enable.auto.commit": "false"})
        try:
            async with Consumer(settings=settings) as consumer:
                await consumer.assign([TopicPartition(box.topic, index) for index in range(box.partition_count)])
                ends = await consumer.offsets_at(LATEST_TIMESTAMP)
                spans = {partition: _span(partition.partition, marks[partition.partition], ids, end) for partition, end in ends.items()}
                for partition, span in spans.items():
                    if span.start:
                        consumer.seek(partition, span.start)
                while len(found) < LETTERS_MAX and any(consumer.positions().get(key, 0) < span.stop for key, span in spans.items()):
                    records = await consumer.get_many(timeout_s=READ_S)
                    letters = (letter_of(record, topics) for record in records if record.offset not in marks[record.partition].settled)
                    found += [
                        letter for letter in letters if letter.connector in (None, box.connector) and (ids is None or letter.id in ids)
                    ]
        except ClientError as error:
            raise HttpRefusal(500, f"The topic {box.topic} cannot be read: {error}") from error
        return sorted(found[:LETTERS_MAX], key=lambda one: (one.timestamp_ms, one.partition, one.offset))

    # Resolution state

    async def state(self, name: str, caller: Caller) -> JsonObject:
        """The resolved offsets, with which `odradek dlq` and the console find the open records of a topic of any size."""
        box = await self._box(name, caller)
        partitions: JsonObject = {
            str(partition): {"resolved": marks.settled.text(RANGES_MAX), "being_tried": str(marks.being_tried)}
            for partition, marks in self._marks(box).items()
        }
        return {"topic": box.topic, "topic_id": box.topic_id, "partitions": partitions}

    def _marks(self, box: _Box) -> defaultdict[int, Marks]:
        found: defaultdict[int, Marks] = defaultdict(Marks)
        for partition, fields in self._connectors.store.state.offsets.of(f"{NAME_PREFIX}{box.connector}"):
            if partition.get(TOPIC) == box.topic and partition.get(TOPIC_ID) == box.topic_id:
                found[int(partition[PARTITION])] = Marks.read(fields)
        return found

    async def _save(self, box: _Box, marks: Mapping[int, Marks]) -> None:
        store, name = self._connectors.store, f"{NAME_PREFIX}{box.connector}"
        records = [
            store.state.offsets.record(name, {TOPIC_ID: box.topic_id, PARTITION: partition, TOPIC: box.topic}, one.fields())
            for partition, one in marks.items()
        ]
        try:
            await store.write(Kind.OFFSET, records)
        except StoreFailed as error:
            raise HttpRefusal(500, f"Cannot store the state of the DLQ records: {error}") from error

    async def discard(self, name: str, ids: Collection[str], caller: Caller) -> int:
        """Mark records as resolved without retrying them, and return their count."""
        async with self._trying[name]:
            box = await self._box(name, caller)
            chosen = await self._chosen(box, ids)
            await self._end(box, chosen, chosen)
            return len(chosen)

    async def retry(self, name: str, ids: Collection[str], caller: Caller) -> JsonObject:
        """Retry records with the connector's current configuration. Records that fail again stay in the DLQ."""
        async with self._trying[name]:
            box = await self._box(name, caller)
            chosen = await self._chosen(box, ids)
            config = self._connectors.resolved(name)
            await self._connectors.admission.require_rights(caller, self._connectors.config(name))
            connector = self._connectors.catalog.find(config["connector.class"])
            if not issubclass(connector, SinkConnector):
                raise HttpRefusal(400, "Only sink connectors have a dead letter queue")
            marks = self._marks(box)
            for partition, letters in _by_partition(chosen).items():
                marks[partition] = marks[partition].tried(letters)
            await self._save(box, marks)
            topic_ids = read_topic_ids(self._connectors.store.state.offsets.of(name))
            trial = await retried(connector, config, self._client.worker, chosen, topic_ids)
            if trial.error is not None:
                # The outcome of the records passed to the connector is unknown, so they stay marked for an operator to check.
                await self._end(box, [one for one in chosen if one.id not in trial.unclear], [])
                if trial.unclear:
                    raise HttpRefusal(
                        500,
                        f"The connector failed while it retried DLQ records: {trial.error}. {len(trial.unclear)} of them are "
                        "marked as being tried: check whether they were delivered, then discard or retry them",
                    )
                raise HttpRefusal(500, f"The connector failed to start: {trial.error}")
            left = {*trial.failed, *trial.untried}
            written = [one for one in chosen if one.id not in left]
            await self._end(box, chosen, written)
            return {"written": len(written), "failed": {**trial.failed}, "untried": [*trial.untried]}

    async def _chosen(self, box: _Box, ids: Collection[str]) -> list[Letter]:
        waiting = {one.id: one for one in await self._waiting(box, frozenset(ids))}
        missing = [one for one in ids if one not in waiting]
        if missing:
            raise HttpRefusal(
                404, f"{missing[0]} is not a pending DLQ record of {box.connector}; it may already have been retried or discarded"
            )
        return [waiting[one] for one in dict.fromkeys(ids)]

    async def _end(self, box: _Box, tried: Sequence[Letter], settled: Sequence[Letter]) -> None:
        marks, settled_by = self._marks(box), _by_partition(settled)
        for partition, offsets in _by_partition(tried).items():
            marks[partition] = marks[partition].ended(offsets, settled_by.get(partition, []))
        await self._save(box, marks)


def _span(partition: int, marks: Marks, ids: Collection[str] | None, end: int) -> range:
    """The offsets to search for open records."""
    if ids is None:
        return range(min(marks.settled.floor, end), end)
    offsets = [int(parts[2]) for parts in map(_ID.fullmatch, ids) if parts and int(parts[1]) == partition and int(parts[2]) < end]
    if not offsets:
        return range(end, 0)
    return range(min(offsets), max(offsets) + 1)


def _by_partition(letters: Sequence[Letter]) -> dict[int, list[int]]:
    found: defaultdict[int, list[int]] = defaultdict(list)
    for one in letters:
        found[one.partition].append(one.offset)
    return dict(found)


async def _all_decoded(config: Config, defaults: Config, letters: Sequence[tuple[Letter, bool]]) -> list[JsonObject]:
    return [_decoded(config, defaults, letter, is_being_tried=is_being_tried) for letter, is_being_tried in letters]


def _decoded(config: Config, defaults: Config, letter: Letter, *, is_being_tried: bool) -> JsonObject:
    """Decode the key and value with the connector's converters, or as text if that fails."""
    topic = letter.origin_topic or ""
    parts: dict[str, JsonValue] = {}
    for part, data in (("key", letter.key), ("value", letter.value)):
        try:
            value, _ = converter_for("key" if part == "key" else "value", config, defaults).read(topic, data, letter.headers)
        except Exception:  # this failure may be why the record is in the DLQ
            value = None if data is None else data.decode(errors="backslashreplace")
        parts[part] = value if isinstance(value, str | int | float | bool | dict | list | None) else str(value)
    return {
        "id": letter.id,
        "kind": letter.kind,
        "reason": letter.reason,
        "stage": letter.stage,
        "topic": letter.origin_topic,
        "partition": letter.origin_partition,
        "offset": letter.origin_offset,
        "timestamp_ms": letter.timestamp_ms,
        "being_tried": is_being_tried,
        **parts,
    }
