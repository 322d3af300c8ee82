"""Limits the total memory of responses that clients have not read.

A client that sends requests without reading can queue `OUTGOING_SIZE_MAX` bytes of responses plus one more response of any size. One such
client is harmless, but a thousand are not, so above the limit the connection with the most unsent bytes is closed. Records sent with
`sendfile` use no memory and are not counted. Only full sockets are tracked, so other connections pay nothing.
"""

from __future__ import annotations

from typing import Final, Protocol, final

from odradek.net.send_room import SendRoom

UNLIMITED: Final = -1


class Holder(Protocol):
    """A connection with unsent responses."""

    def abort_over_limit(self, reason: str) -> None: ...


@final
class UnsentResponses:
    """One per node. `size_max` can change at run time; `room` hands out larger send buffers to full sockets."""

    __slots__ = ("_sizes", "room", "size", "size_max")

    def __init__(self, size_max: int = UNLIMITED) -> None:
        self.size_max = size_max
        self.size = 0
        self.room = SendRoom()
        self._sizes: dict[Holder, int] = {}

    def note(self, holder: Holder, size: int) -> None:
        """Set the unsent bytes of `holder`. While over the limit, close the largest holders, possibly including this one."""
        self.size += size - self._sizes.pop(holder, 0)
        if size:
            self._sizes[holder] = size
        while 0 <= self.size_max < self.size:
            greediest = max(self._sizes, key=self._sizes.__getitem__)
            self.size -= self._sizes.pop(greediest)
            greediest.abort_over_limit(
                f"unread responses exceed odradek.unsent.responses.max.bytes={self.size_max} in total, and its client has the most"
            )
