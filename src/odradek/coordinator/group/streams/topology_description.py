"""The processing topology that a streams group's members send for StreamsGroupDescribe (KIP-1331).

The coordinator keeps it in memory, as Kafka's InMemoryTopologyDescriptionPlugin does, and it ends with its group. Unlike Kafka's, a new
coordinator requests it again.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.protocol.message import encode_message
from odradek.protocol.messages import streams_group_describe as described
from odradek.protocol.messages import streams_group_topology_description_update as sent

DESCRIPTION_BYTES_MAX: Final = 1 << 20
# A client may be configured not to send its description, so the pause between two requests doubles.
REQUEST_PAUSE_MS_MIN: Final = 30_000
REQUEST_PAUSE_MS_MAX: Final = 3_600_000
_SOURCE: Final = 1
_PROCESSOR: Final = 2
_SINK: Final = 3


class DescriptionStatus(IntEnum):
    NOT_REQUESTED = 0
    NOT_STORED = 1
    ERROR = 2
    AVAILABLE = 3


@final
@dataclass(slots=True)
class StoredDescription:
    """The description of a group's topology, which cannot change while the group exists."""

    topology: described.TopologyDescription | None = None
    _is_too_large: bool = False
    _next_request_ms: int | None = None
    _pause_ms: int = REQUEST_PAUSE_MS_MIN

    def take_request(self, monotonic_ms: int) -> bool:
        """Whether the current heartbeat response should request the description."""
        is_paused = self._next_request_ms is not None and monotonic_ms < self._next_request_ms
        if self.topology is not None or self._is_too_large or is_paused:
            return False
        self._next_request_ms = monotonic_ms + self._pause_ms
        self._pause_ms = min(2 * self._pause_ms, REQUEST_PAUSE_MS_MAX)
        return True

    def store(self, request: sent.StreamsGroupTopologyDescriptionUpdateRequest) -> None:
        """Raises RequestRefused if the description is malformed or too large."""
        size = len(encode_message(request, 0))
        if size > DESCRIPTION_BYTES_MAX:
            self._is_too_large = True
            message = f"The topology description has {size} bytes, but at most {DESCRIPTION_BYTES_MAX} are stored."
            raise RequestRefused(ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED, message)
        subtopologies = [
            described.TopologyDescriptionSubtopology(subtopology.subtopology_id, [_node(node) for node in subtopology.nodes])
            for subtopology in request.topology_description.subtopologies
        ]
        global_stores = [_global_store(store) for store in request.topology_description.global_stores]
        self.topology = described.TopologyDescription(subtopologies, global_stores)


def _global_store(store: sent.TopologyDescriptionGlobalStore) -> described.TopologyDescriptionGlobalStore:
    source, processor = _node(store.source), _node(store.processor)
    if (source.node_type, processor.node_type) != (_SOURCE, _PROCESSOR):
        raise RequestRefused(ErrorCode.INVALID_REQUEST, "Global store must be composed of a source and a processor node.")
    return described.TopologyDescriptionGlobalStore(source, processor)


def _node(node: sent.TopologyDescriptionNode) -> described.TopologyDescriptionNode:
    """Keep the fields that belong to the node's type, without duplicates."""
    kept = described.TopologyDescriptionNode(name=node.name, node_type=node.node_type, successors=list(dict.fromkeys(node.successors)))
    if node.node_type == _SOURCE:
        kept.source_topics = list(dict.fromkeys(node.source_topics))
    elif node.node_type == _PROCESSOR:
        kept.stores = list(dict.fromkeys(node.stores))
    elif node.node_type == _SINK:
        kept.sink_topic = node.sink_topic
    else:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Unknown topology node type: {node.node_type}")
    return kept
