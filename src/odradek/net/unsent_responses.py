"""Responses that wait in memory because their clients do not read them, all connections together.

A client that asks for much and reads nothing keeps up to `OUTGOING_SIZE_MAX` of responses waiting, and a last one of any size. One does no
harm; where a thousand would, the connection that holds the most ends. Records that leave a file by `sendfile` take no memory, and do not
count. Only sockets that are full come here, so that others pay nothing for it.
"""

from __future__ import annotations

from typing import Final, Protocol, final

from odradek.net.send_room import SendRoom

UNLIMITED: Final = -1


class Holder(Protocol):
    """A connection with responses that wait."""

    def abort_over_limit(self, reason: str) -> None: ...


@final
class UnsentResponses:
    """One per node. `size_max` may change while running; `room` is for sockets that were full."""

    __slots__ = ("_sizes", "room", "size", "size_max")

    def __init__(self, size_max: int = UNLIMITED) -> None:
        self.size_max = size_max
        self.size = 0
        self.room = SendRoom()
        self._sizes: dict[Holder, int] = {}

    def note(self, holder: Holder, size: int) -> None:
        """So many bytes wait for the client of `holder`. Ends connections, this one too, until there are not too many."""
        self.size += size - self._sizes.pop(holder, 0)
        if size:
            self._sizes[holder] = size
        while 0 <= self.size_max < self.size:
            greediest = max(self._sizes, key=self._sizes.__getitem__)
            self.size -= self._sizes.pop(greediest)
            greediest.abort_over_limit(
                f"its client does not read {self.size_max} bytes of responses, with others: odradek.unsent.responses.max.bytes"
            )
