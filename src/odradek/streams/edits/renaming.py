"""Gives a program's unnamed stores and repartition topics the names under which they are deployed.

Generated names contain a counter, as in Java, so one added filter shifts all later names. A store takes a deployed name only if each of
the two fits no other one. Otherwise it keeps a name of its own, and the comparison rejects the program.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, TypeAlias

from odradek.streams.edits.deployed import Deployed
from odradek.streams.edits.holders import Holder
from odradek.streams.edits.manifest import Manifest
from odradek.streams.stores.signatures import SIGNATURE_PREFIX, signature_name, update_signatures
from odradek.streams.topology.names import generated_number, with_number
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import Topology

# A new name that is already deployed gets a number that is larger by a multiple of this.
_NUMBER_STEP: Final = 100_000
# A store without a changelog is known only by the checksum of its name, so the numbers below this are tried.
_UNLOGGED_NUMBERS: Final = 2_000
# A join's repartition topic is named after whichever step precedes the join.
_STEP_TOPIC: Final = re.compile(r"K(?:STREAM|TABLE)-(?!.*STATE-STORE|REPARTITION|TOTABLE|DEDUPLICATE)[A-Z-]+-[0-9]{10}-repartition")
# What two manifests must have in common, from the strongest evidence to the weakest.
_EVIDENCE: Final = (
    {"functions", "definition", "outputs", "upstream", "number"},
    {"functions", "definition", "outputs"},
    {"functions", "definition", "outputs", "upstream"},
    {"functions", "definition", "outputs", "earlier upstream"},
    {"functions", "definition", "outputs"},
    {"functions", "outputs"},
    {"functions", "definition", "upstream"},
)


@dataclass(frozen=True, slots=True)
class _Former:
    """A deployed store or repartition topic. Releases before 0.6.0 recorded no manifests."""

    name: str
    manifest: Manifest | None

    @property
    def number(self) -> int:
        """The number that the deployed program generated."""
        if self.manifest is None or self.manifest.origin is None:
            return generated_number(self.name)
        return self.manifest.origin.number


_Fits: TypeAlias = Callable[[Holder, _Former], bool]


def name_family(name: str) -> str:
    """Equal for the names that one operator can get."""
    return "a join's topic" if _STEP_TOPIC.fullmatch(name) else with_number(name, 0)


def deployed_topology(topology: Topology, holders: Sequence[Holder], deployed: Deployed) -> Topology:
    """`holders` are those of `topology`, which is returned if no name has shifted."""
    generated = [holder for holder in holders if generated_number(holder.name) >= 0]
    generated.sort(key=lambda holder: generated_number(holder.name))
    followers = {holder.name for holder in generated if holder.spec is None and holder.name.removesuffix("-repartition") in topology.stores}
    families: dict[str, list[Holder]] = {}
    for holder in generated:
        if holder.name not in followers:
            families.setdefault(name_family(holder.name), []).append(holder)
    names: dict[str, str] = {}
    for members in families.values():
        names |= _family_names(members, _former_members(members, deployed), deployed)
    names |= {topic: names[topic.removesuffix("-repartition")] + "-repartition" for topic in followers}
    nodes = _timed_node_names(topology, holders, names, deployed)
    names = {name: former for name, former in names.items() if name != former}
    return _renamed(topology, names, nodes) if names or nodes else topology


def _former_members(members: Sequence[Holder], deployed: Deployed) -> list[_Former]:
    first = members[0]
    if first.spec is None:
        names = [name for name in deployed.internal_names(("-repartition", "-topic")) if name_family(name) == name_family(first.name)]
    else:
        signatures = {name for values in deployed.values.values() for name in values if name.startswith(SIGNATURE_PREFIX)}
        numbers = {generated_number(name) for name in deployed.internal_names("-changelog")} - {-1}
        if signatures and not all(member.spec and member.spec.logging and member.name in member.part.changelogs for member in members):
            numbers.update(range(_UNLOGGED_NUMBERS), range(_NUMBER_STEP, _NUMBER_STEP + _UNLOGGED_NUMBERS))
        numbers.update(generated_number(member.name) for member in members)
        names = [name for number in numbers if signature_name(name := with_number(first.name, number)) in signatures]
    found = [_Former(name, _latest_manifest(name, deployed)) for name in names]
    return sorted(found, key=lambda former: (former.number, former.name))


def _latest_manifest(name: str, deployed: Deployed) -> Manifest | None:
    return next((manifest for manifest in deployed.manifests_of(name, deployed.partitions_with(name)) if manifest.origin), None)


def _family_names(members: list[Holder], formers: list[_Former], deployed: Deployed) -> dict[str, str]:
    matching = _Matching(members, formers)
    # The application can give a store a generated name.
    matching.pair_unique(lambda member, former: _is_named(member) and member.name == former.name)
    matching.members = [member for member in matching.members if not _is_named(member)]
    for evidence in _EVIDENCE:
        matching.pair_unique(partial(_agree, evidence))
    matching.pair_chain(partial(_agree, {"functions", "definition", "outputs"}))
    matching.pair_unshifted()
    matching.pair_unique(partial(_fits_signature, deployed))
    matching.pair_chain(partial(_fits_signature, deployed))
    if members[0].spec is None:
        matching.pair_in_order(partial(_is_drained, deployed))
    names = {member.name: member.name for member in members} | {name: former.name for name, former in matching.pairs.items()}
    taken = {former.name for former in formers}
    for member in matching.members:
        names[member.name] = _unused_name(member.name, taken)
    return names


def _is_named(holder: Holder) -> bool:
    return holder.spec is not None and holder.spec.is_queryable


def _unused_name(name: str, taken: Collection[str]) -> str:
    while name in taken:
        name = with_number(name, generated_number(name) + _NUMBER_STEP)
    return name


class _Matching:
    """`members` and `formers` have what is not paired yet, in the order of their programs."""

    def __init__(self, members: list[Holder], formers: list[_Former]) -> None:
        self.members, self.formers = list(members), list(formers)
        self.pairs: dict[str, _Former] = {}

    def _pair(self, member: Holder, former: _Former) -> None:
        self.pairs[member.name] = former
        self.members = [other for other in self.members if other is not member]
        self.formers.remove(former)

    def pair_unique(self, fits: _Fits) -> None:
        for member in self.members:
            candidates = [former for former in self.formers if fits(member, former)]
            if len(candidates) == 1 and sum(fits(other, candidates[0]) for other in self.members) == 1:
                self._pair(member, candidates[0])

    def pair_in_order(self, fits: _Fits) -> None:
        if len(self.members) == len(self.formers) and all(map(fits, self.members, self.formers)):
            for member, former in list(zip(self.members, self.formers, strict=True)):
                self._pair(member, former)

    def pair_chain(self, fits: _Fits) -> None:
        """Operators that feed each other cannot have changed places in the program's text."""
        if all(earlier.name in later.upstream for earlier, later in zip(self.members, self.members[1:], strict=False)):
            self.pair_in_order(fits)

    def pair_unshifted(self) -> None:
        """Up to the first shift, an equal number means the same step of the program, even if its function was edited."""
        shifts = [
            min(generated_number(name), former.number) for name, former in self.pairs.items() if generated_number(name) != former.number
        ]
        numbers = {generated_number(member.name) for member in self.members}
        former_numbers = {former.number for former in self.formers}
        if not (numbers <= former_numbers or former_numbers <= numbers):
            shifts.append(min(numbers ^ former_numbers))
        for member in self.members:
            number = generated_number(member.name)
            former = next((former for former in self.formers if former.number == number), None)
            if former is not None and all(number < shift for shift in shifts):
                self._pair(member, former)


def _agree(evidence: Collection[str], member: Holder, former: _Former) -> bool:
    new, old = member.manifest.origin, former.manifest and former.manifest.origin
    if new is None or former.manifest is None or not old or new.inputs != old.inputs:
        return False
    has_other_python = new.python != old.python
    agreements = {
        "functions": has_other_python or new.functions == old.functions,
        "definition": (member.manifest.definition, member.manifest.parameters) == (former.manifest.definition, former.manifest.parameters),
        "outputs": new.outputs == old.outputs,
        "upstream": has_other_python or new.upstream_functions == old.upstream_functions,
        "earlier upstream": has_other_python or set(old.upstream_functions) <= set(new.upstream_functions),
        "number": new.number == old.number,
    }
    return all(agreements[name] for name in evidence)


def _fits_signature(deployed: Deployed, member: Holder, former: _Former) -> bool:
    """Without a manifest, the evidence is the formats, the window size, and the topics that the store's task has read."""
    inputs = deployed.topics_of(member.inputs)
    # An added table filter would make the store subtract other rows than it has added, and nothing shows whether one was added.
    if former.manifest is not None or member.repeated_steps or not inputs <= deployed.committed_topics:
        return False
    if member.spec is None:
        return True
    partitions, values = deployed.partitions_with(former.name), dict[str, int]()
    update_signatures([member.spec], values)
    if any(deployed.values[partition].get(signature_name(former.name)) != values[signature_name(member.name)] for partition in partitions):
        return False
    read = {partition.topic for partition in partitions}
    return any(topic.startswith(f"{deployed.application_id}-") for topic in read) or not read.isdisjoint(inputs)


def _is_drained(deployed: Deployed, member: Holder, former: _Former) -> bool:
    """Any operator can take over a repartition topic that has no unprocessed records."""
    return not deployed.unprocessed(f"{deployed.application_id}-{former.name}")


def _timed_node_names(topology: Topology, holders: Sequence[Holder], names: Mapping[str, str], deployed: Deployed) -> dict[str, str]:
    """An operator commits its time under its own name, which shifts even if its store is named."""
    timed = [holder for holder in holders if holder.timed_nodes and generated_number(holder.timed_nodes[0]) >= 0]
    renamed: dict[str, str] = {}
    for holder in timed:
        number = _former_timed_number(holder, timed, names.get(holder.name, holder.name), deployed)
        if number >= 0:
            shift = number - generated_number(holder.timed_nodes[0])
            renamed |= {node: with_number(node, generated_number(node) + shift) for node in holder.timed_nodes}
    if len(set(renamed.values())) < len(renamed):
        return {}
    taken = {*renamed.values(), *topology.nodes}
    renamed |= {node: _unused_name(node, taken) for node in list(renamed.values()) if node in topology.nodes and node not in renamed}
    return {node: former for node, former in renamed.items() if node != former}


def _former_timed_number(holder: Holder, timed: Sequence[Holder], store: str, deployed: Deployed) -> int:
    partitions, node = deployed.partitions_with(store), holder.timed_nodes[0]
    if (manifest := _latest_manifest(store, deployed)) is not None and manifest.origin is not None:
        return manifest.origin.timed_number
    if not partitions:
        return -1
    if generated_number(store) >= 0 and not _is_named(holder):
        return generated_number(node) + generated_number(store) - generated_number(holder.name)
    times = {name.removesuffix(":time") for partition in partitions for name in deployed.values[partition] if name.endswith(":time")}
    numbers = sorted(generated_number(name) for name in times if name_family(name) == name_family(node))
    peers = [other.name for other in timed if other.part is holder.part and name_family(other.timed_nodes[0]) == name_family(node)]
    return numbers[peers.index(holder.name)] if len(numbers) == len(peers) else -1


def _renamed(topology: Topology, names: Mapping[str, str], node_names: Mapping[str, str]) -> Topology:
    result = copy(topology)
    result.deployed_names = dict(names)
    result.stores = {}
    for name, spec in topology.stores.items():
        renamed = result.stores[names.get(name, name)] = copy(spec)
        renamed.name = names.get(name, name)
    result.internal_topics = {names.get(name, name): count for name, count in topology.internal_topics.items()}
    result.source_changelogs = {names.get(name, name): topic for name, topic in topology.source_changelogs.items()}
    nodes = [_renamed_node(node, names, node_names) for node in topology.nodes.values()]
    result.nodes = {node.name: node for node in nodes}
    return result


def _renamed_node(node: Node, names: Mapping[str, str], node_names: Mapping[str, str]) -> Node:
    node = replace(node, name=node_names.get(node.name, node.name), parents=tuple(_translated(node.parents, node_names)))
    if isinstance(node, ProcessorNode):
        node.stores = _translated(node.stores, names)
    elif isinstance(node, SourceNode):
        node.topics = tuple(_translated(node.topics, names))
    elif isinstance(node, SinkNode) and isinstance(node.topic, str):
        node.topic = names.get(node.topic, node.topic)
    return node


def _translated(items: Iterable[str], names: Mapping[str, str]) -> list[str]:
    return [names.get(item, item) for item in items]
