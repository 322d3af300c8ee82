"""Restores one topic into a running cluster, without overwriting anything.

    restore = TopicRestore(admin, points, Request(topic="orders", target="orders-old"), clock.now_ms, on_progress)
    plan = await restore.plan()
    await restore.run(plan)

The plan reads and checks all of the topic's records, and changes nothing. The run then writes the marker (`marker.py`), creates the topic,
loads it, sets the groups' offsets, applies the topic's own settings and deletes the marker. After an interruption, a new plan resumes it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, final

from msgspec.structs import replace

from odradek.backup.errors import BackupError
from odradek.backup.incomplete_restore import lack_texts
from odradek.backup.names import point_time_text
from odradek.backup.topic import settings as topic_settings
from odradek.backup.topic.calls import NewProducerId, ValidateTopic
from odradek.backup.topic.groups import GroupOffsets, consumer_groups, restore_offsets, share_groups
from odradek.backup.topic.loading import Loader
from odradek.backup.topic.marker import SUFFIX, TIMEOUT_S, Marker, described, marker_topic, read_marker, until_led, write_marker
from odradek.backup.topic.outcomes import Decisions
from odradek.backup.topic.points import Point, Points
from odradek.backup.topic.survey import PartitionSurvey, SchemaSurvey
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.base.streams_topics import is_streams_topic
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.requester import Deadline
from odradek.client.errors import BrokerError
from odradek.controller.topic_names import is_internal_topic
from odradek.metadata.standby_state import is_local_topic
from odradek.services.core.usage import Usage
from odradek.standby.snapshot import TopicSnapshot
from odradek.web.service_topics import add_guesses

CHECKING: Final = "checking"
WRITING: Final = "writing"
# The records that wait to be merged, in all partitions together, and the bounds of one partition's share.
MERGING_BYTES: Final = 32 << 20
MERGED_BYTES_MIN: Final = 4 << 10
MERGED_BYTES_MAX: Final = 256 << 10
# A batch that is compressed again, or converted from an old format, can grow.
REENCODED_RATIO_MAX: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """`topic` is the name in the backup. `settings` replace those of the point."""

    topic: str
    target: str
    at_ms: int | None = None
    history: str | None = None
    allows_incomplete: bool = False
    settings: Mapping[str, str] = field(default_factory=dict)


@dataclass(slots=True, kw_only=True)
class Plan:
    """`groups` have the translated offsets. `resumed` is the marker of an interrupted restore."""

    point: Point
    resumed: Marker | None
    replication_factor: int
    settings: dict[str, str]
    merged_bytes_max: int
    surveys: list[PartitionSurvey]
    groups: list[GroupOffsets]
    schema_frames: dict[str, list[bytes]]
    warnings: list[str]
    segment_bytes: int | None = None

    @property
    def record_count(self) -> int:
        return sum(survey.record_count for survey in self.surveys)

    @property
    def size_bytes(self) -> int:
        return sum(survey.committed.size_bytes for survey in self.surveys)


@final
class TopicRestore:
    """`on_progress` receives the phase, and the finished and total records. Methods raise BackupError, StoreError and ClientError."""

    def __init__(
        self, admin: AdminClient, points: Points, request: Request, now_ms: Callable[[], int], on_progress: Callable[[str, int, int], None]
    ) -> None:
        self._admin = admin
        self._points = points
        self._request = request
        self._now_ms = now_ms
        self._on_progress = on_progress

    async def plan(self, unlock: Callable[[Point], list[str]] = lambda point: []) -> Plan:
        """`unlock` is called before a topic with protected passwords is read. It gives the reader its keys, or returns warnings."""
        request = self._request
        await self._reject_internal()
        existing = await described(self._admin, request.target)
        marker = await read_marker(self._admin, request.target)
        resumed = None if existing is None else await self._resumable(existing, marker)
        if resumed is None:
            point, warnings = self._points.choose(request.topic, request.at_ms, request.history)
            if not request.allows_incomplete:
                point.require_whole(request.topic)
        else:
            point, warnings = self._resumed_point(resumed), []
        warnings += lack_texts(point.state, request.topic)
        found = point.topic(request.topic)
        assert found is not None
        topic_id, topic = found
        if (topic_id, 0) in point.state.protected_partitions:
            warnings += unlock(point)
        if existing is None or resumed is None:
            replication_factor = await self._replication_factor(topic, warnings)
            settings, effective = await self._settings(point, NewTopic(len(topic.partitions), replication_factor), warnings)
        else:
            replication_factor = len(existing.partitions[0].replica_ids)
            settings = resumed.settings | dict(request.settings)
            effective = topic_settings.original_defaults(point.state.metadata) | settings
        merged_bytes_max = min(max(MERGING_BYTES // len(topic.partitions), MERGED_BYTES_MIN), MERGED_BYTES_MAX)
        plan = Plan(
            point=point,
            resumed=resumed,
            replication_factor=replication_factor,
            settings=settings,
            merged_bytes_max=min(merged_bytes_max, int(effective.get("max.message.bytes", merged_bytes_max))),
            surveys=[],
            groups=[],
            schema_frames={},
            warnings=warnings,
        )
        await self._survey(plan, topic_id, topic)
        if resumed is None:
            await self._plan_load(plan, effective)
        self._translate(plan, topic)
        warnings += _retention_warnings(plan, effective)
        for group in plan.groups:
            group.problem = await restore_offsets(self._admin, group, request.target, is_dry_run=True)
        return plan

    async def run(self, plan: Plan) -> None:
        """Also updates the `problem` of each of the plan's groups."""
        admin, name = self._admin, self._request.target
        marker = plan.resumed or await self._create(plan)
        target = await until_led(admin, name)
        marker = replace(marker, target_id=target.topic_id.hex(), settings=plan.settings)
        await write_marker(admin, name, marker, self._now_ms())
        if not marker.is_loaded:
            total = plan.record_count
            await Loader(admin, target, marker, lambda done: self._on_progress(WRITING, done, total)).load(plan.point, plan.surveys)
            # With the topic's own settings, retention and compaction can remove what a resumed load would check.
            await write_marker(admin, name, replace(marker, is_loaded=True), self._now_ms())
        for group in plan.groups:
            group.problem = await restore_offsets(admin, group, name, is_dry_run=False)
        changes = topic_settings.after_loading(plan.settings, marker.segment_bytes) | dict(self._request.settings)
        (await admin.alter_topic_settings([name], changes)).single()
        (await admin.delete_topics([marker_topic(name)])).single()

    async def _create(self, plan: Plan) -> Marker:
        admin, name = self._admin, self._request.target
        producer_id = (await admin.requester.ask(NewProducerId(), [name], Deadline.after(TIMEOUT_S))).single()
        marker = Marker(
            point=str(plan.point.state.name),
            topic=self._request.topic,
            producer_id=producer_id,
            settings=plan.settings,
            merged_bytes_max=plan.merged_bytes_max,
            segment_bytes=plan.segment_bytes,
        )
        await write_marker(admin, name, marker, self._now_ms())
        topic = NewTopic(len(plan.surveys), plan.replication_factor, topic_settings.while_loading(plan.settings, plan.segment_bytes))
        try:
            (await admin.create_topics({name: topic})).single()
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
            # A client has created it, or the response to the first attempt was lost.
            await until_led(admin, name)
            if not await self._is_loading():
                await admin.delete_topics([marker_topic(name)])
                raise _exists(name) from error
        return marker

    async def _reject_internal(self) -> None:
        topic, target = self._request.topic, self._request.target
        for name in (topic, target):
            if is_internal_topic(name) or is_local_topic(name) or name.endswith(SUFFIX):
                raise BackupError(f'"{name}" is an internal topic, which is restored only with the whole cluster')
        usage = Usage()
        await add_guesses(usage, self._admin, [target])
        if usage.protection(target) is not None or is_streams_topic(target):
            raise BackupError(
                f'"{target}" is the internal topic of a service or an application, and would not match the rest of its state. '
                "Restore the whole cluster, or choose another name with --as to read its records"
            )

    async def _resumable(self, existing: TopicDescription, marker: Marker | None) -> Marker:
        if marker is None:
            raise _exists(existing.name)
        is_own = marker.target_id == existing.topic_id.hex() if marker.target_id else await self._is_loading()
        if not is_own:
            raise _exists(existing.name)
        return marker

    async def _is_loading(self) -> bool:
        found = (await self._admin.topic_settings([self._request.target], list(topic_settings.LOADING))).single()
        return {name: setting.value for name, setting in found.items() if setting.is_own} == topic_settings.LOADING

    def _resumed_point(self, marker: Marker) -> Point:
        request = self._request
        incomplete = f'topic "{request.target}" is an incomplete restore of "{marker.topic}"'
        restart = f"run `odradek topic delete {request.target}` to start again"
        point = self._points.named(marker.point)
        if point is None:
            raise BackupError(f"{incomplete} from {marker.point}, which this bucket does not have; {restart}")
        is_same = marker.topic == request.topic
        if is_same and request.at_ms is not None:
            is_same = self._points.choose(request.topic, request.at_ms, request.history)[0].state.name == point.state.name
        if not is_same:
            resume = f"use --topic {marker.topic} without --at to resume it"
            raise BackupError(f"{incomplete} as of {point_time_text(point.state.name.time_ms)}; {resume}, or {restart}")
        return point

    async def _replication_factor(self, topic: TopicSnapshot, warnings: list[str]) -> int:
        broker_count = len((await self._admin.describe_topics([])).brokers)
        if topic.replication_factor > broker_count:
            warnings.append(f"the replication factor is {broker_count} instead of {topic.replication_factor}, the number of live brokers")
        return min(topic.replication_factor, broker_count)

    async def _settings(self, point: Point, topic: NewTopic, warnings: list[str]) -> tuple[dict[str, str], dict[str, str]]:
        """The topic's own and effective settings. A default of the original cluster becomes the topic's own if the target's differs."""
        request, metadata = self._request, point.state.metadata
        settings, differences = topic_settings.adapted(metadata.configs.of_topic(request.topic), request.target, topic.replication_factor)
        settings |= request.settings
        warnings += differences
        try:
            effective = await self._validated(topic, settings)
        except BrokerError as error:
            local = topic_settings.without_tiering(settings)
            if error.code != ErrorCode.INVALID_CONFIG or local == settings:
                raise
            settings, effective = local, await self._validated(topic, local)
            warnings.append(f"the topic is not tiered, so all of its records need local disk space: {error}")
        defaults = topic_settings.original_defaults(metadata)
        pinned = {name: value for name, value in defaults.items() if name not in settings and effective.get(name, value) != value}
        if pinned:
            settings |= pinned
            effective = await self._validated(topic, settings)
        return settings, defaults | settings | effective

    async def _plan_load(self, plan: Plan, effective: Mapping[str, str]) -> None:
        """Choose the settings of the load, and let the cluster validate them."""
        largest_bytes = max(survey.batch_bytes_max for survey in plan.surveys)
        batch_bytes_max = max(largest_bytes * REENCODED_RATIO_MAX, plan.merged_bytes_max)
        plan.segment_bytes = topic_settings.loading_segment_bytes(effective, batch_bytes_max)
        loading = topic_settings.while_loading(plan.settings, plan.segment_bytes)
        await self._validated(NewTopic(len(plan.surveys), plan.replication_factor), loading)

    async def _validated(self, topic: NewTopic, settings: Mapping[str, str]) -> dict[str, str]:
        name = self._request.target
        call = ValidateTopic(name, NewTopic(topic.partition_count, topic.replication_factor, settings))
        return (await self._admin.requester.ask(call, [name], Deadline.after(TIMEOUT_S))).single()

    async def _survey(self, plan: Plan, topic_id: Uuid, topic: TopicSnapshot) -> None:
        point = plan.point
        decisions, schemas = Decisions(point), SchemaSurvey()
        plan.groups = await consumer_groups(point, decisions, topic.name, topic_id) + await share_groups(point, topic_id)
        for index, offsets in enumerate(topic.partitions):
            plan.surveys.append(PartitionSurvey(offsets.start, [group.offsets[index] for group in plan.groups if index in group.offsets]))
        reached = [offsets.start for offsets in topic.partitions]
        done, total = 0, sum(offsets.end - offsets.start for offsets in topic.partitions)
        async for index, batch, header in point.batches(topic.name):
            plan.surveys[index].add(batch, header)
            schemas.add(batch, header)
            done += header.next_offset() - reached[index]
            reached[index] = header.next_offset()
            self._on_progress(CHECKING, done, total)
        for index, survey in enumerate(plan.surveys):
            for producer_id in survey.open_producers:
                survey.end_transaction(producer_id, is_committed=await decisions.is_committing(producer_id, topic.name, index))
        plan.schema_frames = schemas.frames

    def _translate(self, plan: Plan, topic: TopicSnapshot) -> None:
        surveys = plan.surveys
        unchanged = {index for index, survey in enumerate(surveys) if survey.record_count == topic.partitions[index].end}
        for group in plan.groups:
            group.offsets = {index: surveys[index].translated(offset) for index, offset in group.offsets.items() if index < len(surveys)}
            # Metadata can list offsets, as that of `Consumer.process` does.
            if any(text and index not in unchanged for index, text in group.metadata.items()):
                plan.warnings.append(f'group "{group.group_id}" loses the metadata of its commits, which may refer to the old offsets')
            group.metadata = {index: text for index, text in group.metadata.items() if index in unchanged}
            if group.is_share_group:
                plan.warnings.append(f'share group "{group.group_id}" receives all records again from its first unacknowledged one')


def _exists(name: str) -> BackupError:
    return BackupError(
        f'topic "{name}" exists, and a restore overwrites nothing. Choose another name with --as; or, if a client has only recreated '
        "the topic, stop that client and delete the topic first"
    )


def _retention_warnings(plan: Plan, effective: Mapping[str, str]) -> list[str]:
    retention_bytes = int(effective.get("retention.bytes", -1))
    is_exceeded = 0 <= retention_bytes < max(survey.committed.size_bytes for survey in plan.surveys)
    if not is_exceeded or "delete" not in effective.get("cleanup.policy", "delete"):
        return []
    remedy = "to keep them, restore with --set retention.bytes=-1"
    return [f"retention.bytes={retention_bytes} can delete restored records within minutes; {remedy}"]
