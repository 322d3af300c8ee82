"""Decides before a start how the state of each group of `KeyedInputs` is partitioned, and whether its input must be realigned.

The first start adopts a partitioner that explains the waiting records, and the tasks commit its name with their offsets. `GrowthGuard`
then compares every record with it, so the state never has a key in two tasks. A worker that receives a misplaced record starts again,
and the group is realigned to the same partitioner, which keeps the state valid. Its tasks move to the other workers, which receive
that record too, so all of them follow.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final, final

from odradek.client import AdminClient, ConsumerRecord, TopicPartition
from odradek.client.admin.core.offset_calls import Committed
from odradek.services.core.offset_values import value_name
from odradek.streams.assignment.partitions import AssignmentError, lay_out_tasks
from odradek.streams.assignment.topology_change import IncompatibleTopology, wrong_state_error
from odradek.streams.edits.deployed import Deployed
from odradek.streams.runtime.batch_scans import keys_fit
from odradek.streams.runtime.checks.earlier_rows import EarlierRows
from odradek.streams.runtime.checks.key_placement import SAMPLE_OFFSETS, log_ranges, read_batches
from odradek.streams.runtime.checks.passed_records import PassedRecords
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.internal_topics import report_incompatibility
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from odradek.streams.settings import GROUP_PROTOCOL
from odradek.streams.stores.join_window import JoinWindowSpec
from odradek.streams.stores.signatures import SIGNATURE_PREFIX
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS
from odradek.streams.topology.keyed_inputs import DECLARED, PARTITIONER_NAMES, KeyedInputs, keyed_inputs, source_label
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.realignment import Placement, has_row_versions, placed_topology, realigned_topic
from odradek.streams.topology.topology import Topology

# The kind of committed value that has a group's partitioner, as its position in PARTITIONER_NAMES.
_PLACED: Final = "placed"
_REBUILD: Final = "run `odradek streams rebuild`"


@dataclass(slots=True, kw_only=True)
class PlacedProgram:
    """The tasks commit `values`. With `needs_empty_group`, the members that are running place keys in another way."""

    topology: Topology
    values: dict[str, int] = field(default_factory=dict)
    needs_empty_group: bool = False
    earlier_rows: list[EarlierRows] = field(default_factory=list)
    # The messages that describe a change, with their details.
    notes: list[tuple[str, dict[str, str]]] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Finding:
    """The partitioners that explain all records that were read. If there are none, `misplaced` has ruled out the last one."""

    fitting: list[str]
    has_keys: bool
    misplaced: ConsumerRecord | None = None


@final
class InputPlacement:
    """`committed` has the offsets from which `deployed` was made."""

    def __init__(
        self, program: Topology, clients: Clients, admin: AdminClient, deployed: Deployed, committed: Mapping[TopicPartition, Committed]
    ) -> None:
        self._program = program
        self._clients = clients
        self._admin = admin
        self._deployed = deployed
        self._committed = committed
        self._groups = keyed_inputs(program)

    def as_deployed(self) -> Topology:
        """The topology with the placements that the application has recorded. This reads no records."""
        placements = []
        for group in self._groups:
            if realigned := self._realigned(group):
                placements.append((group, realigned))
            elif recorded := self._recorded(group, group.labels):
                placements.append((group, Placement(min(recorded), self._task_count(group))))
        return placed_topology(self._program, placements) if placements else self._program

    async def decide(self, suspects: Collection[str]) -> PlacedProgram:
        """`suspects` are the labels of the groups in which a task has found a misplaced record.

        Raises IncompatibleTopology and ClientError.
        """
        placed, placements = PlacedProgram(topology=self._program), []
        for group in self._groups:
            count = self._task_count(group)
            placement = self._realigned(group) or Placement(group.declared_name, count)
            if not placement.is_realigned and count > 1 and self._fits_state(group, count):
                placement = await self._decide_group(group, count, placed, is_suspect=group.labels[0] in suspects)
            if realigned := self._realigned_topics(group.labels):
                # An edit can join inputs that were placed separately.
                direct = [label for label in group.labels if not self._realigned_topics([label])]
                self._only(group, {*realigned.values(), *self._recorded(group, direct, only_with_state=True)})
            if placement.is_realigned:
                topic = self._program.application_id + "-" + realigned_topic(group.labels[0], placement.partitioner)
                placed.needs_empty_group |= topic not in self._deployed.committed_topics
                placed.earlier_rows += await self._earlier_rows(group, placement)
            # A single task has all keys, unless a pattern matches a larger topic later.
            if placement.is_realigned or count != 1 or any(source.pattern for source in group.inputs):
                placements.append((group, placement))
        if placements:
            placed.topology = placed_topology(self._program, placements)
        return placed

    async def _decide_group(self, group: KeyedInputs, count: int, placed: PlacedProgram, *, is_suspect: bool) -> Placement:
        processed, waiting = await self._offsets(group, is_suspect=is_suspect)
        has_state, recorded = self._has_state(group), self._recorded(group, group.labels)
        candidates = list(KEY_PARTITIONERS) if group.declared_name == "murmur2" else [group.declared_name]
        is_proven = True
        if has_state and recorded:
            candidates = [self._only(group, self._recorded(group, group.labels, only_with_state=True) or recorded)]
        elif has_state:
            # An earlier release or Java has computed the state, and has used the declared partitioner for its repartition topics.
            earlier = await self._read(group, count, [group.declared_name] if group.writers else candidates, processed)
            if earlier.misplaced is not None:
                raise _unknown_state(earlier.misplaced)
            candidates, is_proven = earlier.fitting, earlier.has_keys or len(earlier.fitting) == 1
        elif len(candidates) > 1:
            # The skipped records show which partitioner the producers are likely to use.
            likely = (await self._read(group, count, candidates, processed)).fitting
            candidates.sort(key=lambda name: name not in likely)
        found = await self._read(group, count, candidates, waiting)
        name = (found.fitting or candidates)[0]
        topics = ", ".join(sorted(self._topics(group)))
        if found.misplaced is not None:
            if not is_proven:
                raise _unknown_state(found.misplaced)
            self._check_can_realign(group, found.misplaced, has_state=has_state)
            if has_state and self._joins_by_time(group):
                await self._check_not_passed(group, name, count)
            details = {"topics": topics, "record": _position(found.misplaced)}
            placed.notes.append(("the producers use different partitioners, so the input is repartitioned", details))
            return Placement(name, count, is_realigned=True)
        if name != group.declared_name and name not in recorded:
            placed.notes.append(("adopted the partitioner of the producers", {"topics": topics, "partitioner": name}))
        if is_proven:
            placed.values[value_name(_PLACED, group.labels[0])] = PARTITIONER_NAMES.index(name)
            placed.needs_empty_group |= bool(recorded) and name not in recorded
        return Placement(name, count)

    async def _offsets(self, group: KeyedInputs, *, is_suspect: bool) -> tuple[dict[TopicPartition, range], dict[TopicPartition, range]]:
        """A sample of the offsets before the application's position, and the offsets after it that have to be read now.

        A join of a stream reads its whole backlog, because its other tasks could pass a misplaced record long before one of them finds it.
        So does a table, which would otherwise emit rows that a misplaced one has replaced.
        """
        logs = await log_ranges(self._admin, self._partitions(self._topics(group)))
        is_complete = is_suspect or self._joins_by_time(group) or any(source.is_table for source in group.inputs)
        processed, waiting = {}, {}
        for partition, offsets in logs.items():
            reset = self._source(group, partition.topic).offset_reset or self._clients.main_consumer_settings["auto.offset.reset"]
            is_skipping = reset == "latest" and not is_suspect and not self._source(group, partition.topic).is_preloaded
            position = self._deployed.offsets.get(partition, offsets.stop if is_skipping else offsets.start)
            # The task reads a truncated or recreated partition from its start.
            position = position if offsets.start <= position <= offsets.stop else offsets.start
            processed[partition] = range(offsets.start, position)[-SAMPLE_OFFSETS:]
            waiting[partition] = range(position, offsets.stop)[: None if is_complete else SAMPLE_OFFSETS]
        return processed, waiting

    async def _read(self, group: KeyedInputs, count: int, candidates: list[str], ranges: Mapping[TopicPartition, range]) -> _Finding:
        has_keys = False
        async with aclosing(read_batches(self._clients, ranges)) as batches:
            async for partition, records in batches:
                suffix_bytes = self._source(group, partition.topic).key_serde.window_suffix_bytes

                def fits(name: str, batch: list[ConsumerRecord], suffix_bytes: int = suffix_bytes) -> bool:
                    return keys_fit(batch, suffix_bytes, group.partitioner(name), count, batch[0].partition)

                has_keys = has_keys or any(record.key is not None for record in records)
                if not (fitting := [name for name in candidates if fits(name, records)]):
                    return _Finding([], True, next(record for record in records if not fits(candidates[0], [record])))
                candidates = fitting
        return _Finding(candidates, has_keys)

    def _check_can_realign(self, group: KeyedInputs, record: ConsumerRecord, *, has_state: bool) -> None:
        settings = self._clients.settings
        if settings.follows_java:
            remedy = "remove stream.time.rule=java"
        elif not self._topics(group).isdisjoint(self._program.source_changelogs.values()):
            remedy = f"remove reuse.ktable.source.topics from topology.optimization, and {_REBUILD}"
        elif settings[GROUP_PROTOCOL].lower() == "streams" and (has_state or any(self._deployed.values.values())):
            remedy = "set group.protocol=classic, because a streams group cannot change its topology"
        else:
            return
        raise IncompatibleTopology(
            f"the record at {_position(record)} is not in the partition of its key, so a join or an aggregation would miss it. "
            f"To let the application repartition its input, {remedy}"
        )

    async def _check_not_passed(self, group: KeyedInputs, name: str, count: int) -> None:
        """Reject a realignment after which a join would continue with results that lack a misplaced record."""
        sources = {topic: source for topic in sorted(self._all_topics(group)) if not (source := self._source(group, topic)).is_preloaded}
        inputs = self._topics(group)
        processed = await self._processed(sources, count)
        graces_ms = [spec.grace_ms for spec in group.part.stores.values() if isinstance(spec, JoinWindowSpec)]
        passed = PassedRecords(
            clients=self._clients,
            admin=self._admin,
            sources=sources,
            partitioner=group.partitioner(name),
            partition_count=count,
            grace_ms=min(graces_ms, default=None),
            times_ms={partition: decode_offset_metadata(commit.metadata or "")[0] for partition, commit in self._committed.items()},
            processed={partition: offsets for partition, offsets in processed.items() if partition.topic in inputs or not offsets.start},
        )
        _, waiting = await self._offsets(group, is_suspect=True)
        if (record := await passed.find(waiting)) is not None:
            problem = (
                f"the record at {_position(record)} is not in the partition of its key, and a join has already committed "
                "the results of later records without it"
            )
            report_incompatibility(f"{problem}. To correct them, {_REBUILD}", self._clients.settings, wrong_state=problem)

    async def _earlier_rows(self, group: KeyedInputs, placement: Placement) -> list[EarlierRows]:
        """The tables that have state, and that are realigned for the first time."""
        found = []
        for source in group.inputs:
            topic = f"{self._program.application_id}-{realigned_topic(source_label(source), placement.partitioner)}"
            if has_row_versions(self._program, source) and topic not in self._deployed.committed_topics and self._has_state(group):
                found.append(EarlierRows(topic, await self._processed(source.topics, placement.partition_count)))
        return found

    async def _processed(self, topics: Collection[str], count: int) -> dict[TopicPartition, range]:
        """The offsets that the first `count` tasks have processed, and that the topics still have."""
        offsets = self._deployed.offsets
        logs = await log_ranges(self._admin, [one for one in offsets if one.topic in topics and one.partition < count])
        return {partition: range(log.start, min(offsets[partition], log.stop)) for partition, log in logs.items()}

    def _joins_by_time(self, group: KeyedInputs) -> bool:
        """The final rows of joined tables do not depend on the order in which their inputs are read."""
        names = {source.name for source in (*group.inputs, *group.repartitioned)}
        is_joined = any(len(names & joined) > 1 for joined in self._program.copartitioned_sources)
        has_stream = any(not source.is_table for source in group.inputs)
        return is_joined and (has_stream or any(source.topics[0].endswith("-repartition") for source in group.repartitioned))

    def _realigned(self, group: KeyedInputs) -> Placement | None:
        if not (topics := self._realigned_topics(group.labels)):
            return None
        return Placement(topics[min(topics)], self._deployed.partition_counts[min(topics)], is_realigned=True)

    def _realigned_topics(self, labels: Collection[str]) -> dict[str, str]:
        """The existing ones, each with its partitioner."""
        prefix = f"{self._program.application_id}-"
        topics = {prefix + realigned_topic(label, name): name for label in labels for name in PARTITIONER_NAMES}
        return {topic: name for topic, name in topics.items() if topic in self._deployed.partition_counts}

    def _recorded(self, group: KeyedInputs, labels: Collection[str], *, only_with_state: bool = False) -> set[str]:
        deployed, topics = self._deployed, self._all_topics(group)
        partitions = [one for one in deployed.values if one.topic in topics and (deployed.offsets[one] or not only_with_state)]
        names = [value_name(_PLACED, label) for label in labels]
        return {PARTITIONER_NAMES[deployed.values[one][name]] for one in partitions for name in names if name in deployed.values[one]}

    def _only(self, group: KeyedInputs, recorded: set[str]) -> str:
        topics = ", ".join(sorted(self._topics(group)))
        if len(recorded) > 1:
            problem = f"the state of {topics} was computed with the partitioners {', '.join(sorted(recorded))}"
            raise wrong_state_error(problem, f"To compute it again, {_REBUILD}")
        if DECLARED in recorded and group.declared_name != DECLARED:
            raise IncompatibleTopology(f"the state of {topics} needs the function that was their partitioner=; restore it, or {_REBUILD}")
        return min(recorded)

    def _has_state(self, group: KeyedInputs) -> bool:
        """A task commits a signature for each of its stores. Java does not, and a reset removes them."""
        deployed, topics = self._deployed, self._all_topics(group)
        internal = [deployed.changelog(store) for store in group.part.stores]
        internal += [self._program.topic_name(source.topics[0]) for source in group.repartitioned]
        started = [deployed.values[one] for one, offset in deployed.offsets.items() if offset and one.topic in topics]
        has_processed = any(name.startswith((SIGNATURE_PREFIX, _PLACED)) for values in started for name in values)
        if self._clients.environment.places_input and self._clients.settings.is_exactly_once:
            # Without a commit, the internal topics have only aborted records.
            return has_processed
        return has_processed or any(map(deployed.has_records, internal))

    def _task_count(self, group: KeyedInputs) -> int:
        """Zero if the topics do not fit the topology, which the worker reports."""
        try:
            layout = lay_out_tasks(subtopology_topics(self._program, self._clients.settings), self._deployed.partition_counts)
        except AssignmentError:
            return 0
        topics = self._all_topics(group)
        return max((one.partition + 1 for inputs in layout.inputs.values() for one in inputs if one.topic in topics), default=0)

    def _fits_state(self, group: KeyedInputs, count: int) -> bool:
        """After an input has grown, the worker reports that instead."""
        return all((self._deployed.store_partition_count(store) or count) >= count for store in group.part.stores)

    def _topics(self, group: KeyedInputs) -> set[str]:
        internal = {f"{self._program.application_id}-{name}" for name in self._deployed.internal_names(("-changelog", "-repartition"))}
        named = {topic for source in group.inputs for topic in source.topics}
        return (self._deployed.topics_of(group.inputs) - internal) | named

    def _all_topics(self, group: KeyedInputs) -> set[str]:
        return self._topics(group).union(self._program.topic_name(source.topics[0]) for source in group.repartitioned)

    def _partitions(self, topics: Collection[str]) -> list[TopicPartition]:
        return [TopicPartition(topic, index) for topic in sorted(topics) for index in range(self._deployed.partition_counts[topic])]

    def _source(self, group: KeyedInputs, topic: str) -> SourceNode:
        return group.part.source_for(topic, self._program) or group.inputs[0]


def adopted_partitioner(labels: Collection[str], committed: Iterable[Mapping[str, int]]) -> str | None:
    """The partitioner that the tasks have committed for the group with these labels."""
    names = [value_name(_PLACED, label) for label in labels]
    return next((PARTITIONER_NAMES[values[name]] for values in committed for name in names if name in values), None)


def _position(record: ConsumerRecord) -> str:
    return f"offset {record.offset} of {record.topic}-{record.partition}"


def _unknown_state(record: ConsumerRecord) -> IncompatibleTopology:
    return wrong_state_error(
        f"the record at {_position(record)} is not in the partition of its key, and the state may have that key in another task, "
        "because an earlier version did not check this",
        f"To compute the state again, {_REBUILD}. If the producers always put a key "
        'into the same partition, pass their function as partitioner= to the source instead, or pass partitioner="unchecked"',
    )
