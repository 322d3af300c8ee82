"""The interface for fast paths, which serve an API without creating message objects. mypyc compiles this module."""

from __future__ import annotations

from abc import ABC, abstractmethod

from mypy_extensions import i64

from odradek.net.frame_connection import FrameConnection


class FramePath(ABC):
    """Serves the frames of one API without message objects. Frames that it declines go to the API's handler."""

    __slots__ = ()

    @abstractmethod
    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed; nothing was changed.
        """
