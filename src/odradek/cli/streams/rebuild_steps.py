"""The steps of `odradek streams rebuild`: check the input, delete the state, and compute it again.

While the state is being deleted, the offsets carry a mark with which no instance starts. They are rewound last, in the commit that
removes the mark. So after an interruption the application has its old state, or does not start, or continues the computation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.cli.common.cluster_command import failed
from odradek.cli.problems import CommandFailed
from odradek.cli.streams.missing_input import missing_input, state_inputs
from odradek.cli.streams.reset_plan import Evidence, TopicPlan, plan_topics
from odradek.client.admin.admin_client import AdminClient
from odradek.services.core.offset_values import position_topic_name
from odradek.streams.assignment.partitions import AssignmentError, lay_out_tasks
from odradek.streams.edits.deployed import REBUILDING
from odradek.streams.edits.verdicts import Comparison
from odradek.streams.runtime.checks.deployment_check import DeploymentCheck
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata, encode_offset_metadata
from odradek.streams.runtime.worker import Worker
from odradek.streams.settings import DEAD_LETTER_TOPIC, LATE_TOPIC
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import Topology

_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.25
_REPEAT: Final = "repeat the rebuild"


@dataclass(frozen=True, slots=True, kw_only=True)
class RebuildPlan:
    """`missing_input` has the reasons why the input may no longer have all records that the state was computed from."""

    starts: Mapping[TopicPartition, int]
    topics: TopicPlan
    outputs: list[str]
    missing_input: list[str]


@final
class Rebuild:
    """The methods raise CommandFailed and ClientError."""

    def __init__(self, program: Topology, clients: Clients, admin: AdminClient) -> None:
        self._program = program
        self._clients = clients
        self._admin = admin
        self._id = program.application_id
        self._check = DeploymentCheck(program, clients, admin)

    async def plan(self, confirmed_topics: Collection[str] = ()) -> RebuildPlan:
        """This changes nothing."""
        comparison = await self._check.compare_stores()
        counts, settings = comparison.deployed.partition_counts, self._clients.settings
        parts, internal = self._program.sub_topologies(), _own_topics(self._program, comparison, self._clients)
        sources = [node for part in parts if not part.is_global for node in part.nodes if isinstance(node, SourceNode)]
        inputs = comparison.deployed.topics_of([node for node in sources if self._program.internal_topics.keys().isdisjoint(node.topics)])
        inputs -= internal
        global_inputs = {topic for part in parts if part.is_global for topic in part.source_topics}
        if missing := sorted((inputs | global_inputs) - counts.keys()):
            raise CommandFailed(f"cannot rebuild {self._id}: its input {', '.join(missing)} does not exist")
        try:
            lay_out_tasks(subtopology_topics(self._program, settings), {topic: counts[topic] for topic in inputs})
        except AssignmentError as error:
            raise CommandFailed(f"cannot rebuild {self._id}: {error}") from error
        outputs = {topic for part in parts for topic in part.sink_topics} - internal
        outputs.update(filter(None, [settings[DEAD_LETTER_TOPIC], settings[LATE_TOPIC]]))
        kept = inputs | global_inputs | outputs
        evidence = Evidence(
            application_id=self._id,
            topics=counts,
            group_ids=[group.group_id for group in await self._admin.list_groups()],
            used=internal,
            confirmed={*confirmed_topics, *(internal & counts.keys()) - kept},
            kept=kept,
        )
        partitions = [TopicPartition(topic, index) for topic in sorted(inputs) for index in range(counts[topic])]
        starts = (await self._admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
        reasons = await missing_input(self._admin, state_inputs(comparison), starts)
        return RebuildPlan(starts=starts, topics=plan_topics(evidence), outputs=sorted(outputs), missing_input=reasons)

    async def delete_state(self, plan: RebuildPlan, clear_local_state: Callable[[], None], *, deletes_group: bool = False) -> None:
        """`deletes_group` is for a streams group, which would otherwise keep its former topology."""
        deleted = plan.topics.deleted
        self._check.committed = (await self._admin.committed_offsets([self._id])).all()[self._id]
        remaining = {partition: found for partition, found in self._check.committed.items() if partition.topic not in deleted}
        marked = {partition: _marked(found.metadata or "") for partition, found in remaining.items()}
        await self._check.commit_values(marked or dict.fromkeys(list(plan.starts)[:1], _marked("")))
        # The offsets of a repartition topic show which changelogs are this application's, so it is deleted last.
        changelogs = [name for name in deleted if name.endswith("-changelog")]
        await self._delete_topics(changelogs)
        await self._delete_topics([name for name in deleted if name not in changelogs])
        clear_local_state()
        if deletes_group:
            (await self._admin.delete_groups([self._id])).all()
        offsets = {partition: found.offset for partition, found in remaining.items()} | dict(plan.starts)
        for partition, error in (await self._admin.commit_offsets(self._id, offsets)).items():
            if error is not None:
                raise failed(f"cannot rewind {partition}", error, _REPEAT)

    async def _delete_topics(self, names: list[str]) -> None:
        if not names:
            return
        for name, error in (await self._admin.delete_topics(names)).refused.items():
            raise failed(f"cannot delete {name}", error, _REPEAT)
        for _ in range(int(_TIMEOUT_S / _POLL_S)):
            if (await self._admin.describe_topics(None)).topics.keys().isdisjoint(names):
                return
            await asyncio.sleep(_POLL_S)
        raise CommandFailed(f"the brokers still list the deleted topic {names[0]}", help_line=_REPEAT)

    async def compute(self, plan: RebuildPlan, instance: Instance, on_progress: Callable[[int, int], None]) -> None:
        """Run the application until it has committed the input that exists now. `on_progress` gets the done and the total offsets."""
        ends = await self._ends(plan.starts)
        total = sum(ends[partition] - start for partition, start in plan.starts.items())
        async with instance:
            await instance.wait_until_running()
            await self._wait_for_commit(instance, ends, lambda left: on_progress(max(total - left, 0), total))
            # The workers can add repartition topics to those of the program.
            (names, *_) = await instance.call(attrgetter("topology.internal_topics"))
            topics = [f"{self._id}-{name}" for name in names]
            # Each round passes the records through one more repartition topic.
            for _ in topics:
                described = (await self._admin.describe_topics(topics)).topics
                partitions = [TopicPartition(name, index) for name, topic in described.items() for index in topic.partitions]
                await self._wait_for_commit(instance, await self._ends(partitions), lambda left: None)

    async def _ends(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        return dict((await self._admin.offsets_at(list(partitions), LATEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all())

    async def _wait_for_commit(self, instance: Instance, ends: Mapping[TopicPartition, int], on_left: Callable[[int], None]) -> None:
        while True:
            committed = (await self._admin.committed_offsets([self._id])).all()[self._id]
            offsets = {partition: found.offset for partition, found in committed.items()}
            left = sum(max(end - offsets.get(partition, 0), 0) for partition, end in ends.items())
            on_left(left)
            if not left:
                return
            # This raises the error of an instance that has failed.
            await instance.wait_until_running()
            await instance.call(Worker.request_commit)
            await asyncio.sleep(_POLL_S)


def _own_topics(program: Topology, comparison: Comparison, clients: Clients) -> set[str]:
    """The internal topics of the program, and those that the committed offsets show to be of its deployed version."""
    deployed, prefix = comparison.deployed, f"{program.application_id}-"
    parts = [*subtopology_topics(program, clients.settings), *subtopology_topics(comparison.topology, clients.settings)]
    topics = {name for part in parts for name in (*part.changelogs, *part.repartition_sources)}
    topics.add(position_topic_name(program.application_id))
    stores = [name for name in (*comparison.removed_stores, *comparison.topology.stores) if deployed.partitions_with(name)]
    topics.update(map(deployed.changelog, stores))
    for name in deployed.internal_names(("-repartition", "-topic")):
        if deployed.partitions_with(name) or name.removesuffix("-repartition") in stores:
            topics.add(prefix + name)
    return topics


def _marked(metadata: str) -> str:
    partition_time_ms, values = decode_offset_metadata(metadata)
    return encode_offset_metadata(partition_time_ms, values | {REBUILDING: 1})
