"""Rewrites the logical graph before it is written to a topology.

Optimizations change node names and internal topics. Each one therefore follows Java's rules exactly, so that an application with the
same `topology.optimization` continues from the same topics.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from dataclasses import replace
from typing import Final

from odradek.streams.dsl.graph import Graph, GraphNode, RepartitionStep, TableSourceStep
from odradek.streams.dsl.join_steps import StreamJoinStep
from odradek.streams.errors import TopologyError
from odradek.streams.stores.expiring import ExpiringSpec

REUSE_SOURCE_TOPICS: Final = "reuse.ktable.source.topics"
MERGE_REPARTITION_TOPICS: Final = "merge.repartition.topics"
SINGLE_STORE_SELF_JOIN: Final = "single.store.self.join"
_ALL: Final = (REUSE_SOURCE_TOPICS, MERGE_REPARTITION_TOPICS, SINGLE_STORE_SELF_JOIN)


def optimize(graph: Graph) -> Graph:
    """Return a copy of the graph with the optimizations that `topology.optimization` selects."""
    selected = _selected(graph.settings.get("topology.optimization", "none"))
    graph = _copied(graph)
    if REUSE_SOURCE_TOPICS in selected:
        for step in graph.root.children:
            if isinstance(step, TableSourceStep):
                step.reuses_source_topic = True
                if isinstance(step.operator.store, ExpiringSpec):
                    raise TopologyError(
                        f"the table at {step.location} has a ttl, so it needs a changelog for its deletions; "
                        f"remove {REUSE_SOURCE_TOPICS} from topology.optimization"
                    )
    if MERGE_REPARTITION_TOPICS in selected:
        for key_changer, repartitions in _mergeable_repartitions(graph).items():
            if repartitions:
                _merge_repartitions(graph, key_changer, repartitions)
    if SINGLE_STORE_SELF_JOIN in selected:
        _use_single_stores(graph)
    _keep_null_keys_for_outer_joins(graph)
    return graph


def _selected(setting: object) -> frozenset[str]:
    names = [name.strip() for name in (setting if isinstance(setting, list | tuple) else str(setting).split(","))]
    if names in (["none"], ["all"]):
        return frozenset(_ALL if names == ["all"] else ())
    if not set(names) <= set(_ALL):
        raise TopologyError(f"topology.optimization must be 'none', 'all' or a list of {', '.join(_ALL)}; it is {setting!r}")
    return frozenset(names)


def _steps(graph: Graph) -> list[GraphNode]:
    """All steps, in the order in which they were added."""
    steps = [graph.root]
    seen = {graph.root}
    for step in steps:
        steps += [child for child in step.children if child not in seen]
        seen.update(step.children)
    return sorted(steps, key=lambda step: step.priority)


def _copied(graph: Graph) -> Graph:
    copies = {step: copy(step) for step in _steps(graph)}
    for step in copies.values():
        step.parents, step.children = [copies[each] for each in step.parents], [copies[each] for each in step.children]
    return replace(graph, root=copies[graph.root], names=copy(graph.names), copartitioned_sources=list(graph.copartitioned_sources))


def _find_upstream(start: GraphNode, matches: Callable[[GraphNode], bool]) -> GraphNode | None:
    """Search depth first from `start`, inclusive, through the parents in their order."""
    waiting, seen = [start], set()
    while waiting:
        step = waiting.pop()
        if step not in seen:
            if matches(step):
                return step
            seen.add(step)
            waiting += reversed(step.parents)
    return None


def _child_leading_to(ancestor: GraphNode, descendant: GraphNode) -> GraphNode | None:
    return _find_upstream(descendant, lambda step: ancestor in step.parents)


def _mergeable_repartitions(graph: Graph) -> dict[GraphNode, list[RepartitionStep]]:
    """Group repartition steps by the step that changed their key, or by the merge of such steps. No step between may change the value."""
    steps = _steps(graph)
    groups: dict[GraphNode, list[RepartitionStep]] = {step: [] for step in steps if step.changes_key}
    for step in steps:
        if isinstance(step, RepartitionStep) and step.is_optimizable:
            changer = _find_upstream(step, lambda each: each.changes_key or each.changes_value)
            if changer in groups:
                groups[changer].append(step)
    changers_by_merge = {
        merge: [
            changer
            for changer, repartitions in groups.items()
            if _child_leading_to(changer, merge) and all(_child_leading_to(merge, each) for each in repartitions)
        ]
        for merge in steps
        if merge.is_merge
    }
    for merge, changers in changers_by_merge.items():
        # Of nested merges, the first one takes the repartition steps.
        groups[merge] = [repartition for changer in changers for repartition in groups.pop(changer, [])]
    return groups


def _merge_repartitions(graph: Graph, key_changer: GraphNode, repartitions: list[RepartitionStep]) -> None:
    """Replace the repartition steps with one that directly follows `key_changer` and has the first one's topic."""
    key_serde = next((each.key_serde for each in repartitions if each.key_serde is not graph.default_key_serde), None)
    value_serde = next((each.value_serde for each in repartitions if each.value_serde is not graph.default_value_serde), None)
    merged = graph.repartition_step(repartitions[0].topic, key_serde, value_serde)
    merged.priority, merged.location = key_changer.priority, repartitions[0].location
    for replaced in repartitions:
        # An earlier repartition step on the same branch has already moved the branch.
        if branch := _child_leading_to(key_changer, replaced):
            merged.add_child(branch)
            key_changer.remove_child(branch)
        for child in list(replaced.children):
            for parent in replaced.parents:
                parent.add_child(child)
            replaced.remove_child(child)
        for parent in list(replaced.parents):
            parent.remove_child(replaced)
    key_changer.add_child(merged)
    names = {each.name for each in repartitions}
    graph.copartitioned_sources = [group - names | {merged.name} if group & names else group for group in graph.copartitioned_sources]


def _use_single_stores(graph: Graph) -> None:
    for step in _steps(graph):
        if isinstance(step, StreamJoinStep) and len(step.parents) == 1:
            parent = step.parents[0]
            parent.remove_child(next(child for child in parent.children if child.name == step.window_names[1]))
            step.has_single_store = True


def _keep_null_keys_for_outer_joins(graph: Graph) -> None:
    """A left or outer join produces results for null keys, so no repartition step upstream of it may drop them."""
    waiting = [step for step in _steps(graph) if step.accepts_null_keys]
    seen = set(waiting)
    for step in waiting:
        if isinstance(step, RepartitionStep):
            step.drops_null_keys = False
        waiting += [parent for parent in step.parents if parent not in seen]
        seen.update(step.parents)
