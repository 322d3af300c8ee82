"""Makes a stopping broker stop responding as soon as it is fenced and has no successor, before it can serve another Metadata request.

That response could list no brokers. librdkafka then drops the only broker it knows and never reconnects, even
after the node restarts. A request that gets no response is retried instead.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage


def has_successor(image: MetadataImage, node_id: int) -> bool:
    """Whether another broker is running and not shutting down."""
    return any(one.node_id != node_id and not one.is_fenced and not one.in_controlled_shutdown for one in image.cluster.brokers.values())


class Farewell:
    """A metadata subscriber that is added when shutdown starts, and calls `fall_silent` once clients have no broker to move to."""

    def __init__(self, node_id: int, fall_silent: Callable[[], None]) -> None:
        self._node_id = node_id
        self._fall_silent = fall_silent

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        registration = image.cluster.brokers.get(self._node_id)
        if (registration is None or registration.is_fenced) and not has_successor(image, self._node_id):
            self._fall_silent()
