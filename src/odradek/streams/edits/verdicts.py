"""Decides for each store of a program whether its deployed state is kept, restored from the changelog, or incompatible.

`odradek streams check` prints these verdicts, and an application computes the same ones before it starts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.services.core.offset_values import value_name
from odradek.streams.edits.comparison import function_edits, incompatibilities, restoration_reason
from odradek.streams.edits.deployed import LOST_INPUT, UNLOGGED_PARTITIONS, Deployed
from odradek.streams.edits.holders import IN_MEMORY, Holder, list_holders, short_checksum
from odradek.streams.edits.manifest import NO_LOG, OWN_LOG, REPARTITION, Manifest, incomplete_summary, manifest_key, summary_entry
from odradek.streams.edits.renaming import deployed_topology, name_family
from odradek.streams.serdes.inference import UNKNOWN
from odradek.streams.settings import ADDITIONAL_RETENTION_MS, StreamsSettings
from odradek.streams.stores.realign_buffer import RowVersionsSpec
from odradek.streams.stores.signatures import update_session_gaps, update_signatures
from odradek.streams.topology.names import generated_number
from odradek.streams.topology.topology import Topology

KEPT, RESTORED, NEW, REMOVED, INCOMPATIBLE = "kept", "restored", "new", "removed", "incompatible"
DELETED_CHANGELOG: Final = "its changelog was deleted, so it starts empty"
_HOLDS_RESULTS: Final = ("suppression", "join-unmatched", "join-buffer")
_UNDECLARED: Final = "(if a function has hidden the type, annotate its result, or pass key= and value=)"
_UNCOMMITTED: Final = (
    "its changelog has records, but the offsets were committed without it, as after Java, a reset, or a version that lacked the store"
)
_NO_MANIFEST: Final = "its state has no manifest, so its fields and functions cannot be compared"


@dataclass(slots=True)
class Verdict:
    """`notes` are about state that continues although it may not be what the program would compute from the whole input."""

    name: str
    kind: str
    status: str
    reasons: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    def reject(self, *reasons: str) -> None:
        if reasons:
            earlier = self.reasons if self.status == INCOMPATIBLE else []
            self.status, self.reasons = INCOMPATIBLE, list(dict.fromkeys([*earlier, *reasons]))

    def restore(self, reason: str | None) -> None:
        if reason is not None and self.status == KEPT:
            self.status, self.reasons = RESTORED, [reason]


@dataclass(frozen=True, slots=True)
class Move:
    """A store has gained or lost a repartition topic. It stays valid if the keys of `inputs` are where that topic puts them."""

    holder: Holder
    # The partitions that have its committed values, but that its task no longer reads.
    former_partitions: tuple[TopicPartition, ...]
    inputs: frozenset[str]


@final
class Comparison:
    """`topology` is the program's, with the deployed names."""

    def __init__(self, program: Topology, settings: StreamsSettings, deployed: Deployed) -> None:
        self.deployed = deployed
        self.holders = list_holders(program, settings, is_detailed=True)
        self.topology = deployed_topology(program, self.holders, deployed)
        if self.topology is not program:
            self.holders = list_holders(self.topology, settings, is_detailed=True)
        self.moves: list[Move] = []
        self.removed_stores: list[str] = []
        self._additional_retention_ms = settings[ADDITIONAL_RETENTION_MS]
        self.verdicts = {holder.name: self._verdict(holder) for holder in self.holders}
        self._add_removed_stores()
        self._check_tasks()
        for name in sorted(self.topology.global_stores):
            self.verdicts[name] = Verdict(name, "global", KEPT, ["it is loaded from its topic, and loaded again if its class has changed"])
        if deployed.is_rebuilding:
            self.reject_application("a rebuild was interrupted while it deleted the state")

    def reject_application(self, reason: str) -> None:
        """Add a problem that belongs to no single store."""
        self.verdicts.setdefault("", Verdict(self.deployed.application_id, "application", INCOMPATIBLE)).reject(reason)

    def problems(self) -> list[str]:
        return list(
            dict.fromkeys(reason for verdict in self.verdicts.values() if verdict.status == INCOMPATIBLE for reason in verdict.reasons)
        )

    def lost_inputs(self) -> set[str]:
        """The input topics that have contributed to the state, but whose offsets have disappeared, as when a topic is recreated."""
        deployed, lost = self.deployed, set()
        for holder in self.holders:
            partitions = deployed.partitions_with(holder.name)
            origins = [manifest.origin for manifest in deployed.manifests_of(holder.name, partitions) if manifest.origin]
            for topic in deployed.topics_of(holder.inputs):
                was_read = any(short_checksum(topic) in origin.inputs for origin in origins) or not partitions
                has_lost_offsets = topic not in deployed.committed_topics or topic in deployed.recreated
                if was_read and has_lost_offsets and deployed.has_records(deployed.changelog(holder.name)):
                    lost.add(topic)
                if any(value_name(LOST_INPUT, topic) in values for values in deployed.values.values()):
                    lost.add(topic)
        return lost

    def unlogged_partition_counts(self) -> dict[str, int]:
        """The values to commit for the stores whose partition count no changelog shows."""
        unlogged = [holder for holder in self.holders if _is_only_on_disk(holder)]
        return {value_name(UNLOGGED_PARTITIONS, holder.name): count for holder in unlogged if (count := self._input_partitions(holder))}

    def _input_partitions(self, holder: Holder) -> int:
        """Zero behind a repartition topic, which keeps its count."""
        topics = [topic for topic in self.deployed.topics_of(holder.inputs) if self._is_read(holder, topic)]
        return max((self.deployed.partition_counts.get(topic, 0) for topic in topics), default=0)

    def _is_read(self, holder: Holder, topic: str) -> bool:
        return holder.part.source_for(topic, self.topology) is not None

    def _verdict(self, holder: Holder) -> Verdict:
        deployed = self.deployed
        partitions = deployed.partitions_with(holder.name)
        current = [partition for partition in partitions if self._is_read(holder, partition.topic)] or partitions
        if holder.spec is None:
            return self._topic_verdict(holder, current)
        if not partitions:
            return self._unrecorded_verdict(holder)
        verdict, manifests = Verdict(holder.name, holder.spec.kind, KEPT), deployed.manifests_of(holder.name, current)
        type_advice = _UNDECLARED if UNKNOWN in (holder.key_serde, holder.value_serde) else ""
        for partition in current:
            values = dict(deployed.values[partition])
            verdict.reject(*update_signatures([holder.spec], values, type_advice), *update_session_gaps([holder.spec], values))
            if manifest_key(holder.name) not in deployed.manifests[partition]:
                verdict.reject(*self._summary_problems(holder, partition))
        for old in manifests:
            verdict.reject(*incompatibilities(holder, old, self._additional_retention_ms, type_advice))
            verdict.restore(restoration_reason(holder, old))
            verdict.notes += [f"{edit}; that applies only to new records" for edit in function_edits(holder, old)]
        verdict.notes = list(dict.fromkeys(verdict.notes)) if manifests else [_NO_MANIFEST]
        if any(old.log == OWN_LOG for old in manifests) and deployed.changelog(holder.name) not in deployed.partition_counts:
            verdict.notes.append(DELETED_CHANGELOG)
        if (new := holder.manifest.origin) and any(old.origin and old.origin.python != new.python for old in manifests):
            verdict.notes.append("it was deployed with another Python version, so its functions cannot be compared")
        before, after = deployed.store_partition_count(holder.name), self._input_partitions(holder)
        if _is_only_on_disk(holder) and before and after and before != after:
            verdict.reject(
                f"{holder.label} has {before} partitions, but its input now has {after}, so keys have moved away from their state"
            )
        self._find_move(holder, verdict, partitions, has_manifest=bool(manifests))
        return verdict

    def _summary_problems(self, holder: Holder, partition: TopicPartition) -> Iterator[str]:
        recorded = incomplete_summary(self.deployed.values[partition])
        if recorded is not None and recorded != summary_entry(other.manifest for other in self.holders if other.part is holder.part):
            yield f"the task of {holder.label} was edited, and has so many stores that not all of their manifests fit in its offsets"

    def _topic_verdict(self, holder: Holder, partitions: Sequence[TopicPartition]) -> Verdict:
        topic = self.topology.topic_name(holder.name)
        verdict = Verdict(holder.name, "repartition", KEPT if topic in self.deployed.partition_counts else NEW)
        if count := self.deployed.unprocessed(topic):
            for old in self.deployed.manifests_of(holder.name, partitions):
                reasons = incompatibilities(holder, old, self._additional_retention_ms)
                verdict.reject(*(f"{reason} (the previous version has {count} offsets left to process)" for reason in reasons))
        return verdict

    def _unrecorded_verdict(self, holder: Holder) -> Verdict:
        assert holder.spec is not None
        deployed = self.deployed
        if deployed.has_records(deployed.changelog(holder.name)):
            return Verdict(holder.name, holder.spec.kind, KEPT, notes=[_UNCOMMITTED])
        verdict, inputs = Verdict(holder.name, holder.spec.kind, NEW), deployed.topics_of(holder.inputs)
        # Java records no signatures, and a reset removes them.
        started = sorted({partition.topic for partition, offset in deployed.offsets.items() if offset and deployed.values.get(partition)})
        if not (skipped := [topic for topic in started if topic in inputs]) or holder.spec.kind in _HOLDS_RESULTS:
            return verdict
        if isinstance(holder.spec, RowVersionsSpec):
            return verdict
        if holder.name in self.topology.source_changelogs:
            return Verdict(holder.name, holder.spec.kind, RESTORED, ["its source topic is its changelog"])
        is_source_table = len(holder.inputs) == 1 and holder.inputs[0].is_table and not holder.upstream
        if is_source_table and holder.spec.logging and deployed.changelog(holder.name) not in deployed.partition_counts:
            verdict.reject(f"{holder.label} is new, so it would lack the rows of {skipped[0]} that the application has already read")
        else:
            verdict.notes.append(f"it starts empty, without the records of {', '.join(skipped)} that the application has already read")
        return verdict

    def _find_move(self, holder: Holder, verdict: Verdict, partitions: Sequence[TopicPartition], *, has_manifest: bool) -> None:
        inputs, former_topics = self.deployed.topics_of(holder.inputs), {partition.topic for partition in partitions}
        left = {topic for topic in former_topics if not self._is_read(holder, topic)}
        gained = left & inputs
        left_internal = {topic for topic in left - inputs if topic in {partition.topic for partition in self.deployed.ends}}
        lost = {topic for topic in inputs - former_topics if left_internal and self._is_read(holder, topic)}
        if gained and holder.key_selections and not has_manifest:
            verdict.reject(f"the keys of {holder.label} were those of {min(gained)}, and are now selected by a function")
        if gained or left_internal:
            former_partitions = tuple(partition for partition in partitions if partition.topic in gained | left_internal)
            self.moves.append(Move(holder, former_partitions, frozenset(gained | lost)))
            # Without a manifest, the former number of the task is unknown.
            if left == former_topics or not has_manifest:
                verdict.restore("it belongs to another task")

    def _add_removed_stores(self) -> None:
        deployed = self.deployed
        names = [name.removesuffix("-changelog") for name in deployed.internal_names("-changelog")]
        self.removed_stores = [name for name in names if name not in self.topology.stores and deployed.partitions_with(name)]
        added = [holder for holder in self.holders if holder.spec is not None and not deployed.partitions_with(holder.name)]
        for name in self.removed_stores:
            old = next(iter(deployed.manifests_of(name, deployed.partitions_with(name))), Manifest())
            verdict = self.verdicts[name] = Verdict(name, old.kind or "store", REMOVED)
            if old.kind in _HOLDS_RESULTS and deployed.has_records(deployed.changelog(name)):
                verdict.reject(f"the store {name} is no longer used, so the results that it holds back would never be emitted")
            for holder in added:
                if generated_number(name) >= 0 and name_family(holder.name) == name_family(name):
                    self.verdicts[holder.name].reject(_unmatched(holder, name, has_manifest=old.origin is not None))
                elif _is_only_on_disk(holder):
                    self.verdicts[holder.name].reject(f"{holder.label} is new and the store {name} was removed, as if it was renamed")
        known = {manifest_key(name) for name in self.verdicts}
        former = [recorded.manifest for found in deployed.manifests.values() for key, recorded in found.items() if key not in known]
        for old in {manifest for manifest in former if manifest.kind != REPARTITION and manifest.log == NO_LOG}:
            for holder in added:
                if old.storage != IN_MEMORY and old.origin is not None:
                    self.verdicts[holder.name].reject(f"{holder.label} is new, and a store without a changelog was removed or renamed")

    def _check_tasks(self) -> None:
        """A task discards its local state as a whole."""
        deployed = self.deployed
        removed = [old for name in self.removed_stores for old in deployed.manifests_of(name, deployed.partitions_with(name))]
        tasks = {old.task for old in removed if old.origin is not None and old.storage != IN_MEMORY}
        stores = [holder for holder in self.holders if holder.spec is not None and holder.manifest.storage != IN_MEMORY]
        tasks.update(holder.part.id for holder in stores if self.verdicts[holder.name].status == RESTORED)
        for holder in stores:
            verdict = self.verdicts[holder.name]
            if holder.part.id in tasks:
                verdict.restore("another store of its task has changed")
        for holder in self.holders:
            verdict = self.verdicts[holder.name]
            if holder.spec is not None and verdict.status == RESTORED and holder.manifest.log == NO_LOG:
                verdict.reject(f"{holder.label} has no changelog to restore it from, but {verdict.reasons[0]}")


def _is_only_on_disk(holder: Holder) -> bool:
    return holder.spec is not None and holder.manifest.log == NO_LOG and holder.manifest.storage != IN_MEMORY


def _unmatched(holder: Holder, former: str, *, has_manifest: bool) -> str:
    if has_manifest:
        return f"{holder.label} may continue {former}, but more than its position has changed (if it does, give it that name)"
    return (
        f"{holder.label} may continue {former}, but an earlier release deployed that store and recorded too little to be sure "
        "(run the unchanged program once with this release before you edit it)"
    )
