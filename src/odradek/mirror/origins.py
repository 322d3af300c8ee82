"""Follows the state that opposite flows store in this flow's source, to find the records that came from the target (`core.origin`).

An opposite flow is recognized by topic ids, so its file may use other aliases. It may still be running: a copy and its progress commit
together, so a `catch_up` that starts after a record was fetched knows whether that record is a copy.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.mirror.copy_checks import has_last_copy
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.internal_records import read_run, read_run_key
from odradek.mirror.core.origin import Origin
from odradek.mirror.core.progress import Progress
from odradek.mirror.reading import ProgressTail
from odradek.mirror.topic_tail import TIMEOUT_S, TopicTail
from odradek.records.record import Record

TopicIds = Mapping[str, str | None]
_PROGRESS_TOPIC: Final = re.compile(r"mm2-offsets\.(.+)\.internal")


@final
class Origins:
    """`by_partition` has the source partitions that hold records from the target. The methods raise ClientError."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient, *, waits_for_transactions: bool) -> None:
        self.by_partition: dict[TopicPartition, Origin] = {}
        self._flow = flow
        self._source = source
        self._target = target
        self._waits = waits_for_transactions
        self._inflows: dict[str, _Inflow] = {}
        self._source_topics: Collection[str] = ()
        # The progress from which each origin was derived, with the ids of both topics.
        self._derived: dict[tuple[str, TopicPartition], tuple[object, Origin | None]] = {}

    async def discover(self) -> None:
        """Find the flows that write to the source."""
        if not self._flow.naming.keeps_names:
            return
        self._source_topics = set((await self._source.describe_topics(None)).topics)
        for name in self._source_topics:
            if (found := _PROGRESS_TOPIC.fullmatch(name)) and found[1] not in self._inflows:
                self._inflows[found[1]] = _Inflow(self._source, found[1])

    async def catch_up(self, source_ids: TopicIds, copy_ids: TopicIds) -> None:
        """Both arguments have the ids of existing topics, by their names in the source."""
        origins: dict[TopicPartition, Origin] = {}
        for inflow in self._inflows.values():
            if not await self._read_progress(inflow):
                continue
            matching = [each for each in inflow.progress if self._is_opposite(inflow, each, source_ids, copy_ids)]
            if matching:
                await inflow.mapping_tail.catch_up(waits_for_transactions=self._waits)
            for partition in matching:
                origin = await self._origin(inflow, partition, (source_ids[partition.topic], copy_ids[partition.topic]))
                known = origins.get(partition)
                if origin is not None and (known is None or known.copied_until < origin.copied_until):
                    origins[partition] = origin
        self.by_partition = origins

    async def _read_progress(self, inflow: _Inflow) -> bool:
        """False for a flow from another cluster whose progress the mirror may not read."""
        try:
            await inflow.progress_tail.catch_up(waits_for_transactions=self._waits)
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED or inflow.alias == self._flow.target.alias:
                raise
            return False
        return True

    def _is_opposite(self, inflow: _Inflow, partition: TopicPartition, source_ids: TopicIds, copy_ids: TopicIds) -> bool:
        topic, progress = partition.topic, inflow.progress[partition]
        if topic not in source_ids or topic not in copy_ids or self._flow.naming.in_target(topic) != topic:
            return False
        if progress.topic_id is not None and copy_ids[topic] is not None:
            is_from_target = progress.topic_id == copy_ids[topic]
        else:
            is_from_target = inflow.alias == self._flow.target.alias
        # Progress without the copy's id does not reveal whether its flow kept the topic's name.
        is_prefixed = progress.copy is None and f"{inflow.alias}{self._flow.naming.separator}{topic}" in self._source_topics
        return is_from_target and progress.applies_to_copy(source_ids[topic]) and not is_prefixed

    async def _origin(self, inflow: _Inflow, partition: TopicPartition, topic_ids: object) -> Origin | None:
        progress, key = inflow.progress[partition], (inflow.alias, partition)
        offsets = inflow.offsets(partition)
        version = progress, topic_ids, len(offsets.runs)
        before = self._derived.get(key)
        if before is not None and before[0] == version:
            return before[1]
        origin: Origin | None
        if before is not None and progress.copy is not None:
            # The opposite flow is running, so it follows the target's history itself.
            origin = Origin(progress.offset, progress.copy, offsets)
        else:
            origin = await self._checked_origin(partition, progress, offsets)
        self._derived[key] = version, origin
        return origin

    async def _checked_origin(self, partition: TopicPartition, progress: Progress, offsets: CopiedOffsets) -> Origin | None:
        state = progress.copy
        if state is None and progress.is_mapped_by(offsets):
            if not await has_last_copy(self._target, partition, self._source, partition, offsets):
                return None
            state = CopyState(None, offsets.copy_end)
        if partition not in await self._target.log_end_offsets([partition]):
            return None if state is None else Origin(0, state.disowned_from(0), offsets)
        position = (await check_positions(self._target.requester, {partition: progress.position}, TIMEOUT_S))[partition]
        if not isinstance(position, LogDiverged):
            return Origin(progress.offset, state, offsets)
        if state is None:
            return None if position.resume.offset == 0 else Origin(position.resume.offset, None, offsets)
        # The target was restored, so it needs the records that it has lost.
        kept_until = position.resume.offset
        kept = CopiedOffsets(offsets.runs)
        kept.truncate(kept_until)
        return Origin(kept_until, state.disowned_from(offsets.translated(kept_until) or 0), kept)


@final
class _Inflow:
    """The stored state of a flow into the source, from the cluster `alias`."""

    def __init__(self, source: AdminClient, alias: str) -> None:
        self.alias = alias
        stored = ProgressTail(source, alias)
        self.progress, self.progress_tail = stored.progress, stored.tail
        self._runs: defaultdict[TopicPartition, dict[int, Run]] = defaultdict(dict)
        self._offsets: dict[TopicPartition, CopiedOffsets] = {}
        self.mapping_tail = TopicTail(source, f"mm2-copied-offsets.{alias}.internal", self._replay_run, self._clear_runs)

    def offsets(self, partition: TopicPartition) -> CopiedOffsets:
        if partition not in self._offsets:
            self._offsets[partition] = CopiedOffsets(self._runs[partition].values())
        return self._offsets[partition]

    def _replay_run(self, record: Record) -> None:
        partition, source = read_run_key(record.key or b"")
        self._offsets.pop(partition, None)
        if record.value is None:
            self._runs[partition].pop(source, None)
        else:
            self._runs[partition][source] = read_run(source, record.value)

    def _clear_runs(self) -> None:
        self._runs.clear()
        self._offsets.clear()
