"""The items of a connection's send queue: bytes, file ranges, and slots for pending responses.

A fetch response is a header in bytes plus the log data as a `FileRange`, which the transport passes to `sendfile`. Except for ranges of a
few kilobytes, records never become Python objects. A `HeldResponse` preserves response order: later items wait until it is fulfilled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, final


class ReadableFile(Protocol):
    """A file whose bytes can be sent. `fileno` is None where there is no descriptor (the in-memory file system)."""

    def fileno(self) -> int | None: ...

    def pread(self, size: int, position: int) -> bytes: ...


# Takes (size, position) and returns between 1 and `size` contiguous bytes at that position.
View = Callable[[int, int], memoryview]


@final
class FileRange:
    """`size` bytes of `file` starting at `position`. An in-memory file provides a `view` to avoid a copy."""

    __slots__ = ("file", "position", "size", "view")

    def __init__(self, file: ReadableFile, position: int, size: int, view: View | None = None) -> None:
        self.file = file
        self.position = position
        self.size = size
        self.view = view

    def __repr__(self) -> str:
        return f"FileRange({self.file!r}, position={self.position}, size={self.size})"


@final
class HeldResponse:
    """The slot of a pending response in the send queue. It is fulfilled once; an empty sequence sends nothing."""

    __slots__ = ("_on_fulfilled", "pieces")

    def __init__(self, on_fulfilled: Callable[[], None]) -> None:
        self.pieces: Sequence[bytes | FileRange] | None = None
        self._on_fulfilled = on_fulfilled

    def fulfil(self, pieces: Sequence[bytes | FileRange]) -> None:
        """Provide the response. It is sent after all earlier responses."""
        assert self.pieces is None, "a response is given once"
        self.pieces = pieces
        self._on_fulfilled()

    def before_leaving(self, change: Callable[[Sequence[bytes | FileRange]], Sequence[bytes | FileRange]]) -> None:
        """Transform the response with `change` when it is fulfilled."""
        on_fulfilled = self._on_fulfilled

        def changed() -> None:
            assert self.pieces is not None, "called when it is given"
            self.pieces = change(self.pieces)
            on_fulfilled()

        self._on_fulfilled = changed


@final
class SentMark:
    """A marker without data: `on_sent` is called when everything before it has been sent."""

    __slots__ = ("on_sent",)

    def __init__(self, on_sent: Callable[[], None]) -> None:
        self.on_sent = on_sent


OutputPiece = bytes | FileRange | HeldResponse | SentMark
