"""Reads an application's deployed state from the cluster and compares the program with it, before the application starts."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from odradek.client import AdminClient, ClientError, CommitFailed, OffsetAndMetadata, OperationTimedOut, TopicPartition, partition_of_key
from odradek.client.admin.any_type import describe_groups
from odradek.client.admin.core.offset_calls import Committed
from odradek.services.core.offset_values import value_name
from odradek.streams.assignment.partitions import AssignmentError, SubtopologyTopics
from odradek.streams.assignment.topology_change import Incompatibility, IncompatibleTopology, unused_topics
from odradek.streams.edits.deployed import LOST_INPUT, Deployed
from odradek.streams.edits.manifest import SUMMARY_PREFIX, manifest_key
from odradek.streams.edits.verdicts import DELETED_CHANGELOG, INCOMPATIBLE, NEW, Comparison, Move
from odradek.streams.runtime.checks.earlier_rows import send_versions
from odradek.streams.runtime.checks.input_placement import InputPlacement, PlacedProgram
from odradek.streams.runtime.checks.key_placement import has_misplaced_key
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.internal_topics import InternalTopics, report_incompatibility
from odradek.streams.runtime.positions.offset_metadata import UNKNOWN_TIME, decode_offset_metadata, encode_offset_metadata
from odradek.streams.runtime.positions.position_reader import offsets_of_application, recreated_inputs
from odradek.streams.settings import GROUP_PROTOCOL
from odradek.streams.stores.signatures import signature_name
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")

REMEDY: Final = "undo that, or reset the application with `odradek streams rebuild`"


class MembersRunning(ClientError):
    """The start has to wait until the other members have left the group."""

    retriable = True


@final
class DeploymentCheck:
    """The methods raise ClientError. They need no permission that the application does not need anyway."""

    def __init__(self, program: Topology, clients: Clients, admin: AdminClient) -> None:
        self.committed: Mapping[TopicPartition, Committed] = {}
        self._program = program
        self._clients = clients
        self._admin = admin
        self._settings = clients.settings

    async def compare_stores(self) -> Comparison:
        """Compare the manifests. Like the other comparisons, this changes nothing."""
        deployed = await self._read()
        return Comparison(self._placement(deployed).as_deployed(), self._settings, deployed)

    def _placement(self, deployed: Deployed) -> InputPlacement:
        return InputPlacement(self._program, self._clients, self._admin, deployed, self.committed)

    async def _compare_with_input(self, deployed: Deployed, topology: Topology) -> Comparison:
        comparison = Comparison(topology, self._settings, deployed)
        for move in comparison.moves:
            if comparison.verdicts[move.holder.name].status != INCOMPATIBLE and (topic := await self._misplaced_input(comparison, move)):
                comparison.verdicts[move.holder.name].reject(
                    f"{move.holder.label} has gained or lost a repartition topic, which puts keys into other partitions than {topic} does"
                )
        return comparison

    async def compare_with_topics(self) -> Comparison:
        """Find all that would prevent a start, including what a worker finds when it prepares the internal topics."""
        deployed, placement_problem = await self._read(), None
        try:
            topology = (await self._placement(deployed).decide(())).topology
        except IncompatibleTopology as error:
            topology, placement_problem = self._program, str(error)
        comparison = await self._compare_with_input(deployed, topology)
        if placement_problem is not None:
            comparison.reject_application(placement_problem)
        topics = self._internal_topics(comparison)
        try:
            layout, reasons = await topics.find_problems()
            if layout is not None:
                await topics.verified_source_counts()
        except AssignmentError as error:
            reasons = [Incompatibility(error.topics, str(error))]
        for reason in reasons:
            named = [verdict for name, verdict in comparison.verdicts.items() if name and _concerns(reason, comparison.deployed, name)]
            for verdict in [verdict for verdict in named if verdict.status in (NEW, INCOMPATIBLE)] or named:
                if verdict.status != INCOMPATIBLE:
                    verdict.reject(reason.text)
            if not named:
                comparison.reject_application(reason.text)
        if self._settings[GROUP_PROTOCOL].lower() == "streams" and await self._has_other_group_topology(topics.subtopologies):
            comparison.reject_application(
                "the topics, their tasks or the retention of a changelog have changed, and a streams group cannot change its topology "
                "(to keep the state, run this version once with group.protocol=classic)"
            )
        return comparison

    async def prepare_start(self, suspects: Collection[str] = ()) -> Topology:
        """Return the topology with the deployed names and placements; see `InputPlacement.decide`. Raises IncompatibleTopology."""
        deployed = await self._read()
        if deployed.is_rebuilding:
            raise IncompatibleTopology("a rebuild was interrupted while it deleted the state; run `odradek streams rebuild` again")
        placed = await self._place(deployed, suspects)
        comparison = await self._compare_with_input(deployed, placed.topology)
        for reason in comparison.problems():
            report_incompatibility(f"{reason}; {REMEDY}", self._settings)
        await self._move_stores(comparison, placed)
        self._record(placed)
        values = self._clients.environment.offset_values
        values.update(comparison.unlogged_partition_counts())
        # On a first start, another worker can have written to a changelog before its first commit.
        if (lost := comparison.lost_inputs()) and not await self._has_members():
            values.update({value_name(LOST_INPUT, topic): 1 for topic in lost})
        for name, verdict in comparison.verdicts.items():
            # The tasks report the notes about the stores that they have committed.
            is_added = not deployed.partitions_with(name) and any(deployed.values.values())
            if (verdict.notes and is_added) or DELETED_CHANGELOG in verdict.notes:
                log.warning(
                    "a store may lack earlier records: %s",
                    "; ".join(verdict.notes),
                    extra={
                        "store": name,
                        "help": "if it needs the records that the application has already read, run `odradek streams rebuild`",
                    },
                )
        for name, deployed_name in comparison.topology.deployed_names.items():
            log.info("an unnamed store or topic keeps its deployed name", extra={"generated": name, "deployed": deployed_name})
        return comparison.topology

    async def place_input(self, suspects: Collection[str] = ()) -> Topology:
        """Like `prepare_start`, for an application that checks its edits itself."""
        deployed = await self._read()
        placed = await self._place(deployed, suspects)
        if placed.topology.realigned_sources:
            await self._move_stores(Comparison(placed.topology, self._settings, deployed), placed)
        self._record(placed)
        return placed.topology

    async def _place(self, deployed: Deployed, suspects: Collection[str]) -> PlacedProgram:
        placed = await self._placement(deployed).decide(suspects)
        if placed.needs_empty_group:
            await self._check_group_is_empty()
        return placed

    def _record(self, placed: PlacedProgram) -> None:
        self._clients.environment.offset_values.update(placed.values)
        for message, details in placed.notes:
            log.info(message, extra=details)

    async def _move_stores(self, comparison: Comparison, placed: PlacedProgram) -> None:
        """The offsets are committed last, because they show that the versions of the earlier rows are complete."""
        if comparison.moves or placed.earlier_rows:
            await self._internal_topics(comparison).prepare()
            for rows in placed.earlier_rows:
                await send_versions(self._clients, rows)
            await self._carry_over(comparison)

    async def _check_group_is_empty(self) -> None:
        """The decision must also cover the last commits of the members that have left."""
        if await self._has_members() or self.committed != await offsets_of_application(self._admin, self._settings.application_id):
            raise MembersRunning(
                f"the input of {self._settings.application_id} has keys in other partitions than its running instances expect; "
                "stop all of them, and then start the application again"
            )

    async def _has_other_group_topology(self, parts: Sequence[SubtopologyTopics]) -> bool:
        group_id = self._settings.application_id
        group = (await self._admin.streams_groups.describe([group_id])).done.get(group_id)
        if group is None or not group.subtopologies:
            return False
        known = {
            part.subtopology_id: ({*part.source_topics, *part.repartition_topics}, part.changelog_settings) for part in group.subtopologies
        }
        declared = {}
        for part in parts:
            changelogs = {name: dict(topic.settings) for name, topic in {**part.changelogs, **part.source_changelogs}.items()}
            declared[str(part.id)] = {*part.source_topics, *part.repartition_sources}, changelogs
        return known != declared

    async def _has_members(self) -> bool:
        described = await describe_groups(self._admin, [self._settings.application_id])
        return any(group.has_members for group in described.done.values())

    def _internal_topics(self, comparison: Comparison) -> InternalTopics:
        return InternalTopics(self._admin, subtopology_topics(comparison.topology, self._settings), self._settings)

    async def _read(self) -> Deployed:
        group_id = self._settings.application_id
        topics = (await self._admin.describe_topics(None)).topics
        counts = {name: len(topic.partitions) for name, topic in topics.items() if topic.partitions and not topic.is_internal}
        self.committed = await offsets_of_application(self._admin, group_id)
        internal = [TopicPartition(name, index) for name in sorted(unused_topics(group_id, (), counts)) for index in range(counts[name])]
        # An offset that a user has set hides that the topic's own offsets had disappeared.
        has_reset_offsets = not all(found.metadata for found in self.committed.values())
        return Deployed(
            application_id=group_id,
            partition_counts=counts,
            offsets={partition: found.offset for partition, found in self.committed.items()},
            values={partition: decode_offset_metadata(found.metadata or "")[1] for partition, found in self.committed.items()},
            ends=await self._admin.log_end_offsets(internal) if internal else {},
            recreated=await recreated_inputs(self._admin, group_id) if has_reset_offsets else (),
        )

    async def _misplaced_input(self, comparison: Comparison, move: Move) -> str | None:
        # A repartition topic adopts the partitioner of an input that it is joined with.
        sources = [move.holder.part.source_for(topic, comparison.topology) for topic in move.holder.part.repartition_sources]
        partitioner = next((source.partitioner for source in sources if source is not None), partition_of_key)
        # `InputPlacement` has compared every key that a realigned input has contributed to the state.
        realigned = [source for source in move.holder.inputs if source.name in comparison.topology.realigned_sources]
        for topic in sorted(move.inputs - comparison.deployed.topics_of(realigned)):
            count = comparison.deployed.partition_counts.get(topic, 0)
            if await has_misplaced_key(self._clients, self._admin, topic, count, partitioner):
                return topic
        return None

    async def _carry_over(self, comparison: Comparison) -> None:
        """Commit the values of moved stores, such as the windows that they have closed, with the inputs of their new tasks."""
        times = {partition: decode_offset_metadata(found.metadata or "")[0] for partition, found in self.committed.items()}
        changed: dict[TopicPartition, dict[str, int]] = {}

        def values_of(partition: TopicPartition) -> dict[str, int]:
            values = comparison.deployed.values.get(partition, {})
            return changed.setdefault(partition, {name: value for name, value in values.items() if not name.startswith(SUMMARY_PREFIX)})

        for move in comparison.moves:
            part = move.holder.part
            for former in move.former_partitions:
                read = [TopicPartition(topic, former.partition) for topic in part.source_topics]
                for target in [partition for partition in read if partition.topic in part.repartition_sources or partition in times]:
                    _merge(values_of(target), comparison.deployed.values[former])
                    times[target] = max(times.get(target, UNKNOWN_TIME), times[former])
        for move in comparison.moves:
            for former in move.former_partitions:
                _forget(values_of(former), [move.holder.name])
        for partition, values in changed.items():
            others = [holder.name for holder in comparison.holders if holder.part.source_for(partition.topic, comparison.topology) is None]
            _forget(values, others)
        await self.commit_values({partition: encode_offset_metadata(times[partition], values) for partition, values in changed.items()})

    async def commit_values(self, metadata: Mapping[TopicPartition, str]) -> None:
        """Replace the metadata of offsets. A partition without an offset gets 0. This times out while the group has members."""
        if not metadata:
            return
        offsets = {}
        for partition, text in metadata.items():
            before = self.committed.get(partition)
            offsets[partition] = (
                OffsetAndMetadata(0, text) if before is None else OffsetAndMetadata(before.offset, text, before.leader_epoch)
            )
        try:
            async with self._clients.offset_writer() as consumer:
                await consumer.assign(sorted(offsets))
                await consumer.commit(offsets)
        except CommitFailed as error:
            raise OperationTimedOut(f"instances of {self._settings.application_id} are still running; stop all of them first") from error


def _concerns(reason: Incompatibility, deployed: Deployed, name: str) -> bool:
    return any(topic in reason.topics for topic in (deployed.changelog(name), f"{deployed.application_id}-{name}"))


def _merge(values: dict[str, int], others: Mapping[str, int]) -> None:
    for name, value in others.items():
        if not name.startswith(SUMMARY_PREFIX):
            values[name] = max(value, values.get(name, value))


def _forget(values: dict[str, int], stores: Collection[str]) -> None:
    prefixes = (*map(manifest_key, stores), *map(signature_name, stores))
    for name in [name for name in values if name.startswith(prefixes)]:
        del values[name]
