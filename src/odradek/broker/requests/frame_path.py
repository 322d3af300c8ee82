"""The interface for fast paths, which serve an API without creating message objects. mypyc compiles this module."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from odradek.net.frame_connection import FrameConnection

# A general handler gets a frame of this size from a thread that decodes it. A smaller one takes at most a few milliseconds to decode.
LARGE_REQUEST_SIZE_MIN: Final = 32 << 10


class FramePath(ABC):
    """Serves the frames of one API without message objects. Frames that it declines go to the API's handler."""

    __slots__ = ()

    @abstractmethod
    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed; nothing was changed.
        """


@final
class LazyPath(FramePath):
    """Passes every frame to the path that `load` returns for the first one. A node that never gets the API does not import its code."""

    __slots__ = ("_load", "_path")

    def __init__(self, load: Callable[[], FramePath]) -> None:
        self._load = load
        self._path: FramePath | None = None

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        path = self._path
        if path is None:
            path = self._path = self._load()
        return path.handle(connection, data, start, end)


@final
class CallbackPath(FramePath):
    """Passes every frame to a function. Interpreted code uses this, because it cannot subclass a compiled class."""

    __slots__ = ("_callback",)

    def __init__(self, callback: Callable[[FrameConnection, bytes, int, int], bool]) -> None:
        self._callback = callback

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        return self._callback(connection, data, start, end)
