"""Draws a topology as JSON, a Mermaid flowchart or SVG. Names appear only as escaped label text, never as identifiers."""

from __future__ import annotations

import html
import re
from collections import defaultdict
from typing import Final

from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology

# SVG sizes in pixels, for a 12-pixel monospace font.
_CHARACTER: Final = 7.3
_LINE: Final = 16
_GAP: Final = 24
_FILLS: Final = {SourceNode: "#dcfce7", ProcessorNode: "#ffffff", SinkNode: "#dbeafe"}


def graph(topology: Topology) -> list[dict[str, object]]:
    """The sub-topologies as JSON types, each with its nodes in topological order."""
    return [
        {
            "id": part.id,
            "global": part.is_global,
            "nodes": [
                {
                    "name": node.name,
                    "kind": "source" if isinstance(node, SourceNode) else "sink" if isinstance(node, SinkNode) else "processor",
                    "parents": list(dict.fromkeys(node.parents)),
                    "topics": _topics(node, topology),
                    "stores": _stores(node),
                }
                for node in part.nodes
            ],
        }
        for part in topology.sub_topologies()
    ]


def external_topics(topology: Topology) -> dict[str, object]:
    """The topics that the application reads and writes, without its internal topics, as JSON types."""
    sources = [node for node in topology.nodes.values() if isinstance(node, SourceNode)]
    sinks = [node.topic for node in topology.nodes.values() if isinstance(node, SinkNode)]
    return {
        "sources": sorted({topic for node in sources for topic in node.topics} - topology.internal_topics.keys()),
        "sinks": sorted({topic for topic in sinks if isinstance(topic, str)} - topology.internal_topics.keys()),
        "has_dynamic_sinks": not all(isinstance(topic, str) for topic in sinks),
    }


def mermaid(topology: Topology) -> str:
    """A flowchart in which topics connect the sub-topologies."""
    ids: dict[tuple[str, str], str] = {}
    outer: list[str] = []
    edges: list[str] = []

    def identifier(kind: str, name: str, shape: str | None = None) -> str:
        if (kind, name) not in ids:
            ids[kind, name] = f"n{len(ids)}"
            if shape is not None:
                outer.append("  " + ids[kind, name] + shape.format(_mermaid_text(name)))
        return ids[kind, name]

    lines = ["flowchart TD"]
    for part in topology.sub_topologies():
        lines.append(f"  subgraph s{part.id}[{_mermaid_text(_title(part))}]")
        for node in part.nodes:
            own = identifier("node", node.name)
            lines.append(f"    {own}({_mermaid_text(node.name)})")
            edges += [f"  {identifier('node', parent)} --> {own}" for parent in dict.fromkeys(node.parents)]
            for name in _topics(node, topology):
                topic = identifier("topic", name, "[/{}/]")
                edges.append(f"  {topic} --> {own}" if isinstance(node, SourceNode) else f"  {own} --> {topic}")
            edges += [f"  {own} -.- {identifier('store', store, '[({})]')}" for store in _stores(node)]
        lines.append("  end")
    return "\n".join([*lines, *outer, *edges]) + "\n"


def _mermaid_text(text: str) -> str:
    return '"' + re.sub(r"[^A-Za-z0-9 ._-]", lambda found: f"#{ord(found[0])};", _printable(text)) + '"'


def svg(topology: Topology) -> str:
    """A standalone image with the sub-topologies side by side."""
    shapes: list[str] = []
    left, height = float(_GAP), 0.0
    for part in topology.sub_topologies():
        part_shapes, part_width, part_height = _svg_part(part, topology)
        shapes += [f'<g transform="translate({left:.0f} {_GAP})">', *part_shapes, "</g>"]
        left, height = left + part_width + _GAP, max(height, part_height)
    size = f'width="{left:.0f}" height="{height + 2 * _GAP:.0f}"'
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="monospace" font-size="12" text-anchor="middle">',
        f"<title>{_svg_text(topology.application_id)}</title>",
        '<marker id="arrow" markerWidth="8" markerHeight="8" refX="8" refY="4" orient="auto"><path d="M0 0L8 4L0 8z"/></marker>',
    ]
    return "\n".join([*head, *shapes, "</svg>"]) + "\n"


def _svg_part(part: SubTopology, topology: Topology) -> tuple[list[str], float, float]:
    """Return the shapes, the width and the height. Each node is one row below its lowest parent."""
    depths: dict[str, int] = {}
    rows: defaultdict[int, list[Node]] = defaultdict(list)
    labels: dict[str, list[str]] = {}
    for node in part.nodes:
        depths[node.name] = max((depths[parent] + 1 for parent in node.parents), default=0)
        rows[depths[node.name]].append(node)
        labels[node.name] = [node.name, *(f"topic: {one}" for one in _topics(node, topology)), *(f"store: {one}" for one in _stores(node))]
    box_width = max(len(line) for lines in (*labels.values(), [_title(part)]) for line in lines) * _CHARACTER + _LINE
    width = max(map(len, rows.values())) * (box_width + _GAP) + _GAP
    bottoms: dict[str, tuple[float, float]] = {}
    edges, boxes, top = [], [], 2.0 * _GAP
    for _, row in sorted(rows.items()):
        for column, node in enumerate(row):
            x, lines = width * (column + 0.5) / len(row), labels[node.name]
            box_height = (len(lines) + 1) * _LINE
            bottoms[node.name] = x, top + box_height
            for from_x, from_y in (bottoms[parent] for parent in node.parents):
                path = f"M{from_x:.0f} {from_y:.0f}L{x:.0f} {top:.0f}"
                edges.append(f'<path d="{path}" stroke="#475569" marker-end="url(#arrow)"/>')
            place = f'x="{x - box_width / 2:.0f}" y="{top:.0f}" width="{box_width:.0f}" height="{box_height}"'
            boxes.append(f'<rect {place} rx="6" fill="{_FILLS.get(type(node), "#ffffff")}" stroke="#475569"/>')
            boxes += [f'<text x="{x:.0f}" y="{top + (at + 1.25) * _LINE:.0f}">{_svg_text(line)}</text>' for at, line in enumerate(lines)]
        top = max(bottoms[node.name][1] for node in row) + _GAP
    frame = f'<rect width="{width:.0f}" height="{top:.0f}" rx="8" fill="#f8fafc" stroke="#cbd5e1"/>'
    return [frame, f'<text x="{width / 2:.0f}" y="{_GAP}" font-weight="bold">{_title(part)}</text>', *edges, *boxes], width, top


def _svg_text(text: str) -> str:
    return html.escape(_printable(text))


def _printable(text: str) -> str:
    """XML cannot contain most control characters, even as entities."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text)


def _title(part: SubTopology) -> str:
    return f"Sub-topology {part.id}{' (global)' if part.is_global else ''}"


def _topics(node: Node, topology: Topology) -> list[str]:
    if isinstance(node, SourceNode):
        return list(map(topology.topic_name, node.topics)) if node.pattern is None else [node.pattern.pattern]
    if isinstance(node, SinkNode):
        return [topology.topic_name(node.topic) if isinstance(node.topic, str) else "(chosen per record)"]
    return []


def _stores(node: Node) -> list[str]:
    return node.stores if isinstance(node, ProcessorNode) else []
