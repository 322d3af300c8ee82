"""`kafka-streams-groups --describe --topology`: prints the processors of streams groups in the format of Java's `Topology.describe`."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.streams_group_calls import TopologyDescription, TopologyNode


async def print_topologies(admin: AdminClient, group_ids: Sequence[str]) -> bool:
    """Return whether every group has a description. Raises ClientError."""
    groups = (await admin.streams_groups.describe(group_ids, include_topology_description=True)).all()
    for group_id in group_ids:
        group = groups[group_id]
        if group.topology_description is not None:
            print(*_lines(group.topology_description), "", sep="\n")
        elif group.is_description_failed:
            print(
                f"\nError: The broker failed to fetch the topology description for streams group '{group_id}'. "
                "See the broker logs for details."
            )
        else:
            print(f"\nError: No topology description is stored for streams group '{group_id}'.")
    return all(group.topology_description is not None for group in groups.values())


def _lines(description: TopologyDescription) -> Iterator[str]:
    yield "Topologies:"
    for subtopology_id, nodes in description.subtopologies:
        yield f"   Sub-topology: {subtopology_id}"
        yield from _node_lines(nodes)
    for number, nodes in enumerate(description.global_stores, len(description.subtopologies)):
        yield f"   Sub-topology: {number} for global store (will not generate tasks)"
        yield from _node_lines(nodes)


def _node_lines(nodes: Sequence[TopologyNode]) -> Iterator[str]:
    predecessors: dict[str, list[str]] = {}
    for node in nodes:
        for successor in node.successors:
            predecessors.setdefault(successor, []).append(node.name)
    for node in nodes:
        if node.kind == "source":
            yield f"    Source: {node.name} (topics: [{', '.join(sorted(node.topics))}])"
        elif node.kind == "sink":
            yield f"    Sink: {node.name} (topic: {node.topics[0] if node.topics else 'null'})"
        else:
            yield f"    Processor: {node.name} (stores: [{', '.join(sorted(node.stores))}])"
        if node.kind != "sink":
            yield f"      --> {_names(node.successors)}"
        if node.kind != "source":
            yield f"      <-- {_names(predecessors.get(node.name, ()))}"
    yield ""


def _names(names: Collection[str]) -> str:
    return ", ".join(sorted(names)) or "none"
