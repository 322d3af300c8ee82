"""What a connection sends: bytes, ranges of files, and slots for responses that are not there yet.

A fetch response is a header in bytes and the log itself as a `FileRange`, which the transport hands to `sendfile`; but for a few
kilobytes, the records never become Python objects. A `HeldResponse` keeps the order of the responses: what stands behind it waits until
it is fulfilled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, final


class ReadableFile(Protocol):
    """A file whose bytes can be sent. `fileno` is None where there is no descriptor (the in-memory file system)."""

    def fileno(self) -> int | None: ...

    def pread(self, size: int, position: int) -> bytes: ...


# Gives at most `size` bytes from a position on, and at least one: what lies there in one place.
View = Callable[[int, int], memoryview]


@final
class FileRange:
    """`size` bytes of `file` from `position` on. A file that is in memory gives a `view`, which spares a copy."""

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
    """The slot of a response among the responses of its connection. Fulfilled once; an empty sequence sends nothing."""

    __slots__ = ("_on_fulfilled", "pieces")

    def __init__(self, on_fulfilled: Callable[[], None]) -> None:
        self.pieces: Sequence[bytes | FileRange] | None = None
        self._on_fulfilled = on_fulfilled

    def fulfil(self, pieces: Sequence[bytes | FileRange]) -> None:
        """Give the response; it leaves when all that stand before it have left."""
        assert self.pieces is None, "a response is given once"
        self.pieces = pieces
        self._on_fulfilled()

    def before_leaving(self, change: Callable[[Sequence[bytes | FileRange]], Sequence[bytes | FileRange]]) -> None:
        """Have `change` see the response when it is given, and make what leaves of it."""
        on_fulfilled = self._on_fulfilled

        def changed() -> None:
            assert self.pieces is not None, "called when it is given"
            self.pieces = change(self.pieces)
            on_fulfilled()

        self._on_fulfilled = changed


@final
class SentMark:
    """Sends nothing: `on_sent` is called when everything before it has left."""

    __slots__ = ("on_sent",)

    def __init__(self, on_sent: Callable[[], None]) -> None:
        self.on_sent = on_sent


OutputPiece = bytes | FileRange | HeldResponse | SentMark
