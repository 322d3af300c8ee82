"""Works out from a topology which operators and stores depend on time, and which sources and repartition topics feed them."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import final

from odradek.streams.processors.stream_time import time_key
from odradek.streams.stores.expiring import ExpiringSpec
from odradek.streams.stores.realign_buffer import RealignBufferSpec
from odradek.streams.topology.nodes import ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import Topology


def metadata_key(kind: str, name: str) -> str:
    """The name of a value in the offset metadata. It is short because brokers limit the metadata."""
    return f"{kind}:{zlib.crc32(name.encode()):08x}"


@dataclass(frozen=True, slots=True, kw_only=True)
class TimedGroup:
    """Operators that share one time, in topological order."""

    nodes: tuple[str, ...]
    oldest_held: Callable[[int], int] | None
    # The topics from the input to the operator if they form a plain chain, which keeps the order of a partition.
    chain: tuple[str, ...] | None
    # The cached stores upstream in the same task, in topological order.
    caches: tuple[str, ...]
    # The metadata keys of the highest timestamps of this group, which comes first, and of the groups downstream.
    seen_keys: tuple[str, ...]
    # Whether the records of other tasks advance the time too.
    is_shared: bool

    def is_ordered(self, partition_counts: Mapping[str, int]) -> bool:
        """Whether all records come from one input partition, in their original order."""
        return self.chain is not None and all(partition_counts.get(topic) == 1 for topic in self.chain[:-1])


@dataclass(frozen=True, slots=True)
class RetainedStore:
    """A store whose retention waits for the watermarks of `users`. `key` names the committed limit."""

    users: tuple[str, ...]
    key: str
    # Whether only one group uses the store. The group's time then serves as the committed limit.
    is_private: bool


@final
class WatermarkPlan:
    """Nodes and stores are identified by name, and topics by their full name."""

    def __init__(self, topology: Topology) -> None:
        self.topology = topology
        self.parts = {part.id: part for part in topology.sub_topologies() if not part.is_global}
        self.part_of = {node.name: part.id for part in self.parts.values() for node in part.nodes}
        self._nodes = {name: node for name, node in topology.nodes.items() if name in self.part_of}
        self._processors = {name: node for name, node in self._nodes.items() if isinstance(node, ProcessorNode)}
        self._holding = {name for name, node in self._processors.items() if node.timing and node.timing.oldest_held}
        # The sinks that write the topic of each repartition source.
        self.writers: dict[str, tuple[str, ...]] = {}
        self._ancestors: dict[str, set[str]] = {}
        self._chains: dict[str, tuple[str, ...] | None] = {}
        self._trace()
        members: dict[str, tuple[str, ...]] = {}
        for name, node in self._processors.items():
            if node.timing is not None:
                members[node.timing.group] = (*members.get(node.timing.group, ()), name)
        self.stores = self._retained_stores(list(members.values()))
        upstreams = [self._upstream(users) for users in (*members.values(), *(store.users for store in self.stores.values()))]
        upstreams += [self._upstream(self._users(name)) for name, spec in topology.stores.items() if isinstance(spec, ExpiringSpec)]
        # The nodes whose watermark is needed.
        self.needed = set[str]().union(*upstreams)
        self.sinks = {sink for source in self.needed for sink in self.writers.get(source, ())}
        self.groups = [self._group(nodes, members.values()) for nodes in members.values()]
        waiting = [topology.stores.get(name) for name in members] + [
            one for one in topology.stores.values() if isinstance(one, ExpiringSpec)
        ]
        # Whether time only orders realigned inputs. That waits for the records that exist, but not for a slow producer.
        self.only_realigns = bool(waiting) and all(isinstance(spec, RealignBufferSpec) for spec in waiting)
        # For each source of input topics, the sources whose records meet its own: in the same task, and across repartition topics.
        self.local_peers: dict[str, set[str]] = {}
        self.remote_peers: dict[str, set[str]] = {}
        for upstream in upstreams:
            sources = {name for name in upstream if isinstance(self._nodes[name], SourceNode) and name not in self.writers}
            for source in sources:
                (self.remote_peers if upstream & self.sinks else self.local_peers).setdefault(source, set()).update(sources)

    def _trace(self) -> None:
        sinks = [node for node in self._nodes.values() if isinstance(node, SinkNode) and node.topic in self.topology.internal_topics]
        for name, node in self._nodes.items():
            topics = node.topics if isinstance(node, SourceNode) else ()
            # A sink that follows its topic's source closes a cycle, which carries no watermarks.
            if writers := tuple(sink.name for sink in sinks if sink.topic in topics and sink.name in self._ancestors):
                self.writers[name] = writers
            parents = node.parents or writers
            self._ancestors[name] = self._upstream(parents)
            chain = self._chains[parents[0]] if parents else () if len(topics) == 1 else None
            if chain is None or len(parents) > 1 or self._holding.intersection(parents):
                self._chains[name] = None
            else:
                self._chains[name] = (*chain, *map(self.topology.topic_name, topics))

    def _upstream(self, names: Iterable[str]) -> set[str]:
        """These nodes and their ancestors, also across repartition topics."""
        return {each for name in names for each in (name, *self._ancestors[name])}

    def _users(self, store: str) -> tuple[str, ...]:
        return tuple(name for name, node in self._processors.items() if store in node.stores)

    def _retained_stores(self, groups: list[tuple[str, ...]]) -> dict[str, RetainedStore]:
        found = {}
        for store, spec in self.topology.stores.items():
            users = self._users(store)
            if not (spec.has_retention and users):
                continue
            for nodes in groups:
                # The operators that fill the stores of a join are the parents of its sides.
                if set(users) & set(nodes) and set(users) <= {each for name in nodes for each in (name, *self._nodes[name].parents)}:
                    found[store] = RetainedStore(nodes, time_key(nodes[0]), True)
            if store not in found and (len(users) > 1 or len(self._chains[users[0]] or ()) != 1):
                found[store] = RetainedStore(users, metadata_key("keep", store), False)
        return found

    def _group(self, nodes: tuple[str, ...], groups: Iterable[tuple[str, ...]]) -> TimedGroup:
        first, upstream = self._processors[nodes[0]], self._upstream(nodes) - set(nodes)
        assert first.timing is not None
        local = (node for name, node in self._processors.items() if name in upstream and self.part_of[name] == self.part_of[first.name])
        downstream = [others for others in groups if others != nodes and first.name in self._upstream(others)]
        related = [name for each in (nodes, *downstream) for name in each]
        emitters = self._holding.intersection(related)
        return TimedGroup(
            nodes=nodes,
            oldest_held=first.timing.oldest_held,
            chain=self._chains[first.name] if len(nodes) == 1 else None,
            caches=tuple(dict.fromkeys(store for node in local for store in node.stores if self.topology.stores[store].caching)),
            seen_keys=tuple(metadata_key("seen", each[0]) for each in (nodes, *downstream)),
            is_shared=bool(emitters and (self._upstream(related) & self.sinks or emitters & self._upstream(self.sinks))),
        )
