"""Reads, alters and resets connector offsets (KIP-875). Sinks keep them in a consumer group, and sources in the offset topic."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import SettingError
from odradek.base.identifiers import TopicPartition
from odradek.base.json_value import JsonObject, JsonValue
from odradek.changes.copy_config import COPY_ID
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.errors import BrokerError, ClientError
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.configs import TargetState
from odradek.connect.core.offset_entries import REQUESTS_PREFIX
from odradek.connect.core.sink_partitions import committed_partitions, partition_key
from odradek.connect.core.sink_positions import SinkPosition, position_key, stored_positions
from odradek.connect.core.source_offsets import Fields, SourceOffsets
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.plugin.catalog import UnknownConnector
from odradek.connect.plugin.connector import RETAINED, SourceConnector
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.own_offsets import OwnOffsets, merged
from odradek.connect.store.state import Kind
from odradek.connect.tasks.output_positions import holds_output_positions
from odradek.connect.tasks.sink_task import GROUP_PREFIX
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.refusals import not_found, not_stopped
from odradek.web.refusal import HttpRefusal

TOPIC: Final = "kafka_topic"
PARTITION: Final = "kafka_partition"
OFFSET: Final = "kafka_offset"
_ADOPT_S_MAX: Final = 10.0
_GROUP_HAS_MEMBERS: Final = (
    ErrorCode.NON_EMPTY_GROUP, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, ErrorCode.REBALANCE_IN_PROGRESS,
)  # fmt: skip


@final
class ConnectorOffsets:
    """Only the leader changes offsets, and only for stopped connectors."""

    def __init__(self, connectors: Connectors, client: ClientSettings, worker: WorkerSettings) -> None:
        self._connectors = connectors
        self._client = client
        self._worker = worker
        # `adopt` must not bring back offsets that a user has changed since it read them.
        self._changing_sinks = asyncio.Lock()

    async def read(self, name: str) -> JsonObject:
        """`{"offsets": [{"partition": {}, "offset": {}}]}`"""
        config = self._connectors.config(name)
        if self._connectors.kind(config) != "sink":
            known = await self._positions(name)
            found: list[JsonValue] = [{"partition": dict(partition), "offset": dict(offset)} for partition, offset in known]
            return {"offsets": found}
        try:
            async with Admin(settings=self._client.of_connector(config).admin()) as admin:
                committed = (await admin.committed_offsets([self._group(name)])).single()
        except ClientError as error:
            raise HttpRefusal(500, f"Failed to read the offsets of connector {name}: {error}") from error
        return {
            "offsets": [
                {"partition": {PARTITION: one.partition, TOPIC: one.topic}, "offset": {OFFSET: committed[one].offset}}
                for one in sorted(committed)
            ]
        }

    async def alter(self, name: str, offsets: Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]) -> str:
        """Set the offsets, or reset those that are None. Returns the response message."""
        config = await self._stopped(name)
        _reject_copy(name, config)
        if self._connectors.kind(config) == "sink":
            places = {_place(partition): None if offset is None else _offset(offset) for partition, offset in offsets}
            async with self._changing_sinks:
                await self._alter_group(name, places)
                await self._copy_positions(name, {partition: offset for partition, offset in places.items() if offset is not None})
                await self._forget_commits(name, [partition for partition, offset in places.items() if offset is None])
        else:
            self._check(config, offsets)
            await self._replace(name, offsets)
        return "The offsets for this connector have been altered successfully"

    def _check(self, config: Mapping[str, str], offsets: Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]) -> None:
        """Let the source reject offsets that it could not resume from."""
        connector = self._source_class(config)
        for partition, offset in offsets:
            complaint = connector.validate_offset(partition, offset)
            if complaint is not None:
                raise HttpRefusal(400, complaint)

    def _source_class(self, config: Mapping[str, str]) -> type[SourceConnector[Any]]:
        try:
            connector = self._connectors.catalog.find(config["connector.class"])
        except UnknownConnector:
            return SourceConnector
        return connector if issubclass(connector, SourceConnector) else SourceConnector

    async def _positions(self, name: str) -> list[tuple[Fields, Fields]]:
        return [one for one in (await self.of_source(name)).of(name) if RETAINED not in one[0]]

    async def _replace(self, name: str, offsets: Sequence[tuple[Fields, Fields | None]]) -> None:
        connector = self._source_class(self._connectors.config(name))
        stored = {json.dumps(partition, sort_keys=True): offset for partition, offset in await self._positions(name)}
        changes: list[tuple[Fields, Fields | None]] = []
        for partition, new in offsets:
            old = stored.get(json.dumps(partition, sort_keys=True))
            changes += [(partition, new)] if old is None else connector.replace_offset(partition, old, new)
        # Retained state comes first, so that a crash cannot lose it.
        if retained := [one for one in changes if RETAINED in one[0]]:
            await self._write(name, retained)
        # The user has chosen the new offsets, so it no longer matters what was written up to the old ones.
        outputs = [(key, None) for key, _ in self._connectors.store.state.offsets.of(name) if holds_output_positions(key)]
        await self._write(name, [*(one for one in changes if RETAINED not in one[0]), *outputs])

    async def reset(self, name: str) -> str:
        """Delete all offsets, so that the connector starts from scratch."""
        config = await self._stopped(name)
        _reject_copy(name, config)
        if self._connectors.kind(config) == "sink":
            async with self._changing_sinks:
                await self._delete_group(name, config)
                await self._forget_commits(name, None)
        else:
            await self._replace(name, [(partition, None) for partition, _ in await self._positions(name)])
        return "The offsets for this connector have been reset successfully"

    async def _delete_group(self, name: str, config: Mapping[str, str]) -> None:
        try:
            async with Admin(settings=self._client.of_connector(config).admin()) as admin:
                (await admin.delete_groups([self._group(name)])).single()
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise _failed(name, error) from error
        except ClientError as error:
            raise _failed(name, error) from error

    async def adopt(self, name: str) -> None:
        """Copy a sink's offsets unless it has copies. Raises ClientError, HttpRefusal, SettingError, StoreFailed, TimeoutError."""
        store = self._connectors.store
        if stored_positions(store.state.offsets.of(name)):
            return
        async with self._changing_sinks, asyncio.timeout(_ADOPT_S_MAX):
            group = self._group(name)
            async with Admin(settings=self._client.of_connector(self._connectors.config(name)).admin_of_consumer()) as admin:
                committed = (await admin.committed_offsets([group])).single()
                if not committed:
                    return
                positions = await _sink_positions(admin, group, committed)
            await store.catch_up()
            # A task may have written newer copies meanwhile.
            if name in store.state.configs.connectors and not stored_positions(store.state.offsets.of(name)):
                await self._store_positions(name, positions)

    async def _store_positions(self, name: str, positions: Mapping[TopicPartition, SinkPosition]) -> None:
        store = self._connectors.store
        records = [store.state.offsets.record(name, position_key(partition), copy._asdict()) for partition, copy in positions.items()]
        await store.write(Kind.OFFSET, records)

    async def _copy_positions(self, name: str, offsets: Mapping[TopicPartition, int]) -> None:
        """The offsets that the user has chosen must not expire while the sink stays stopped."""
        if not offsets:
            return
        chosen = {partition: Committed(offset=offset, leader_epoch=None, metadata="") for partition, offset in offsets.items()}
        try:
            async with Admin(settings=self._client.of_connector(self._connectors.config(name)).admin()) as admin:
                positions = await _sink_positions(admin, self._group(name), chosen)
            await self._store_positions(name, positions)
        except ClientError as error:
            raise _failed(name, error) from error
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error

    async def _forget_commits(self, name: str, partitions: Sequence[TopicPartition] | None) -> None:
        """A sink must not restore offsets, or report them as lost, that its user has reset. None stands for all partitions."""
        store = self._connectors.store
        try:
            await store.catch_up()
            entries = store.state.offsets.of(name)
            keys = [partition_key(known) for known in committed_partitions(entries) if partitions is None or known in partitions]
            keys += [position_key(known) for known in stored_positions(entries) if partitions is None or known in partitions]
            if keys:
                await store.write(Kind.OFFSET, [store.state.offsets.record(name, key, None) for key in keys])
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error

    async def erase(self, name: str) -> None:
        """Delete a stopped source's offsets together with the state that a reset retains."""
        await self._stopped(name)
        await self._write(name, [(partition, None) for partition, _ in (await self.of_source(name)).of(name)])

    async def erase_copy(self, name: str) -> None:
        """Delete the requests and the group of a stopped sink that keeps a copy. The group only shows its lag, and expires anyway."""
        store, requests = self._connectors.store, REQUESTS_PREFIX + name
        try:
            if records := [store.state.offsets.record(requests, partition, None) for partition, _ in store.state.offsets.of(requests)]:
                await store.write(Kind.OFFSET, records)
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error
        with suppress(ClientError, SettingError):
            async with Admin(settings=self._client.of_connector(self._connectors.config(name)).admin()) as admin:
                await admin.delete_groups([self._group(name)])

    async def _stopped(self, name: str) -> Mapping[str, str]:
        await self._connectors.lead()
        configs = self._connectors.store.state.configs
        if name not in configs.connectors:
            raise not_found(name)
        if configs.target(name) is not TargetState.STOPPED or configs.tasks_of(name):
            raise not_stopped(name)
        return configs.connectors[name]

    def _own(self, name: str) -> OwnOffsets | None:
        return OwnOffsets.of(self._client.of_connector(self._connectors.config(name)), self._worker)

    async def of_source(self, name: str) -> SourceOffsets:
        store = self._connectors.store
        try:
            # A reset would keep the partitions that a task on another worker has just committed.
            await store.catch_up()
            # The configuration selects the offset topic, so it must be up to date too.
            own = self._own(name)
            workers = store.state.offsets.by_connector.get(name, {})
            return SourceOffsets({name: dict(workers) if own is None else merged(await own.read(name), workers)})
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error

    async def _write(self, name: str, offsets: Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]) -> None:
        store = self._connectors.store
        try:
            known = await self.of_source(name)
            if (own := self._own(name)) is not None:
                await own.write([known.record(name, *one) for one in offsets])
            await store.write(Kind.OFFSET, [store.state.offsets.record(name, *one) for one in offsets])
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error

    async def _alter_group(self, name: str, places: Mapping[TopicPartition, int | None]) -> None:
        set_to = {place: offset for place, offset in places.items() if offset is not None}
        removed = [place for place, offset in places.items() if offset is None]
        try:
            async with Admin(settings=self._client.of_connector(self._connectors.config(name)).admin()) as admin:
                errors: dict[TopicPartition, BrokerError | None] = {}
                if set_to:
                    errors |= await admin.commit_offsets(self._group(name), set_to)
                if removed:
                    errors |= await admin.delete_offsets(self._group(name), removed)
        except ClientError as error:
            raise _failed(name, error) from error
        for refused in errors.values():
            if refused is not None:
                raise _failed(name, refused) from refused

    def _group(self, name: str) -> str:
        """The consumer group of a sink's tasks, which `consumer.override.group.id` can change."""
        return self._client.of_connector(self._connectors.config(name)).consumer({"group.id": f"{GROUP_PREFIX}{name}"})["group.id"]


async def _sink_positions(admin: Admin, group: str, offsets: Mapping[TopicPartition, Committed]) -> dict[TopicPartition, SinkPosition]:
    """Omits the partitions of topics that have been deleted."""
    topics = (await admin.describe_topics(sorted({partition.topic for partition in offsets}))).topics
    return {
        partition: SinkPosition(group, topics[partition.topic].topic_id.hex(), offset.offset, offset.metadata, offset.leader_epoch)
        for partition, offset in offsets.items()
        if partition.topic in topics
    }


def _reject_copy(name: str, config: Mapping[str, str]) -> None:
    if COPY_ID in config:
        raise HttpRefusal(400, f"The connector {name} stores its offsets in its target, so they cannot be changed. Repair the sink instead")


def _failed(name: str, error: ClientError) -> HttpRefusal:
    message = f"Failed to alter consumer group offsets for connector {name}: {error}"
    if isinstance(error, BrokerError) and error.code in _GROUP_HAS_MEMBERS:
        # `odradek connect offsets --reset` retries when it finds these words, which Kafka's message has too.
        message += ". Either its tasks haven't stopped completely yet or other consumers use the group: wait for them to leave and retry"
    return HttpRefusal(500, message)


def _place(partition: Mapping[str, Any]) -> TopicPartition:
    topic, index = partition.get(TOPIC), partition.get(PARTITION)
    if not isinstance(topic, str) or index is None:
        raise HttpRefusal(400, f"The partition for a sink connector offset must contain the keys '{TOPIC}' and '{PARTITION}'")
    if not str(index).isdigit():
        raise HttpRefusal(
            400,
            f"Failed to parse the following Kafka partition value in the provided offsets: '{index}'. Partition values for sink connectors "
            "need to be integers.",
        )
    return TopicPartition(topic, int(str(index)))


def _offset(offset: Mapping[str, Any]) -> int:
    found = offset.get(OFFSET)
    if found is None:
        raise HttpRefusal(400, f"The offset for a sink connector should either be null or contain the key '{OFFSET}'")
    if not str(found).isdigit():
        raise HttpRefusal(
            400,
            f"Failed to parse the following Kafka offset value in the provided offsets: '{found}'. Offset values for sink connectors need "
            "to be integers.",
        )
    return int(str(found))
