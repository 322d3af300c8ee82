"""Selects the part of the data flow to draw. A node is a topic's name or a step's key."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.console.flow.model import Step

NODES_MAX: Final = 60
EDGES_MAX: Final = 200
OWN_TOPICS_FIRST: Final = 3
# Followed by a step's key, this is the node for that step's unknown output topics.
UNKNOWN: Final = "?"


class Edge(NamedTuple):
    """`style` is `error` for dropped records, `unknown`, or empty."""

    source: str
    target: str
    style: str = ""


class Pipeline(NamedTuple):
    """Nodes that are connected to each other."""

    nodes: list[str]
    edges: list[Edge]


@final
class Graph:
    def __init__(self, steps: Sequence[Step]) -> None:
        self.steps = {one.key: one for one in steps}
        self._edges: list[Edge] = []
        for key, step in self.steps.items():
            self._edges += [Edge(topic, key) for topic in sorted(step.inputs)]
            self._edges += [Edge(key, topic) for topic in sorted(step.outputs)]
            self._edges += [Edge(key, UNKNOWN + key, "unknown")] * step.has_unknown_outputs
            self._edges += [Edge(key, topic, "error") for topic in sorted(step.error_topics.keys() - step.outputs)]
        self._targets = _adjacent((one.source, one.target) for one in self._edges)
        self._sources = _adjacent((one.target, one.source) for one in self._edges)

    def neighborhood(self, topic: str) -> list[str]:
        """Everything upstream and downstream of a topic, and the error topics of those steps, nearest first."""
        distances = _distances(topic, self._targets) | _distances(topic, self._sources)
        for key, distance in list(distances.items()):
            for error_topic in self.steps[key].error_topics if key in self.steps else ():
                distances.setdefault(error_topic, distance + 1)
        return sorted(distances, key=distances.__getitem__)

    def everything(self) -> list[str]:
        """Each step and its topics, one pipeline after another. A step with many topics of its own does not crowd out the others."""
        surplus: set[str] = set()
        for step in self.steps.values():
            own = [topic for topic in sorted(step.inputs | step.outputs) if len(self._sources[topic]) + len(self._targets[topic]) == 1]
            surplus.update(own[OWN_TOPICS_FIRST:])
        return sorted((node for nodes in _components(self.steps, self._edges) for node in nodes), key=surplus.__contains__)

    def pipelines(self, nodes: Sequence[str]) -> list[Pipeline]:
        """As many of the first nodes as the limits allow, with all edges between them."""
        shown: dict[str, None] = {}
        edge_count = 0
        for node in nodes[:NODES_MAX]:
            edge_count += sum(other in shown for other in (*self._targets[node], *self._sources[node]))
            if edge_count > EDGES_MAX:
                break
            shown[node] = None
        edges = [one for one in self._edges if one.source in shown and one.target in shown]
        return [Pipeline(part, [one for one in edges if one.source in part]) for part in _components(shown, edges)]


def _adjacent(pairs: Iterable[tuple[str, str]]) -> Mapping[str, list[str]]:
    found = defaultdict(list)
    for node, other in pairs:
        found[node].append(other)
    return found


def _distances(start: str, adjacent: Mapping[str, list[str]]) -> dict[str, int]:
    distances, queue = {start: 0}, [start]
    for node in queue:
        for other in adjacent[node]:
            if other not in distances:
                distances[other] = distances[node] + 1
                queue.append(other)
    return distances


def _components(starts: Iterable[str], edges: Sequence[Edge]) -> list[list[str]]:
    adjacent = _adjacent(pair for one in edges for pair in ((one.source, one.target), (one.target, one.source)))
    seen: set[str] = set()
    found = []
    for start in starts:
        if start not in seen:
            found.append(list(_distances(start, adjacent)))
            seen.update(found[-1])
    return found
