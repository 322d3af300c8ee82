"""The points at which a delayed Produce request re-enters `path.ProducePath`.

Conversion and transaction verification can delay a request. They depend on this interface, so that they need not import the path.

mypyc compiles this module.
"""

from __future__ import annotations

from abc import abstractmethod

from odradek.broker.produce.request import ProduceFrame
from odradek.broker.requests.frame_path import FramePath
from odradek.net.frame_connection import FrameConnection


class ProduceStages(FramePath):
    """The later stages of a Produce request."""

    __slots__ = ()

    @abstractmethod
    def take(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Start with a request that has only been parsed."""

    @abstractmethod
    def take_converted(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Continue with a request whose batches have been validated and converted."""

    @abstractmethod
    def decide(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Append the request's batches and queue its response."""
