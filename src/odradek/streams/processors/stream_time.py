"""An operator's own stream time."""

from __future__ import annotations

from odradek.streams.processors.node import NodeContext


class OperatorTime:
    """The highest timestamp that one operator has received, which decides whether a record is late.

    Java forgets this time when a task restarts, and then accepts records for windows that were closed. Here it is committed in the
    offset metadata, so that a restart does not change the results. Java preserves the extra entry and ignores it.
    """

    __slots__ = ("_key", "_metadata", "now")

    def __init__(self, node: NodeContext) -> None:
        self._key, self._metadata = f"{node.name}:time", node.context.offset_metadata
        self.now = self._metadata.get(self._key, -1)

    def advance(self, timestamp: int) -> int:
        if timestamp > self.now:
            self.now = self._metadata[self._key] = timestamp
        return self.now
