"""Keeps the latest small write of busy logs in memory, so that consumers and followers at a log's end cause no read.

mypyc compiles this module.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

# Together, at most 8 MiB per node.
WRITE_BYTES_MAX: Final = 8 << 10
LOGS_MAX: Final = 1024


@final
class LastWrite:
    """The bytes of one log's latest write, or None if they are not kept."""

    __slots__ = ("data", "is_evicted")

    def __init__(self) -> None:
        self.data: bytes | None = None
        self.is_evicted = False

    def replace(self, data: bytes | None) -> None:
        self.data = None if self.is_evicted or data is None or len(data) > WRITE_BYTES_MAX else data


@final
class LastWrites:
    """The slots of one node. The oldest makes room for a new one."""

    __slots__ = ("_slots",)

    def __init__(self) -> None:
        self._slots: deque[LastWrite] = deque()

    def new_slot(self) -> LastWrite:
        if len(self._slots) >= LOGS_MAX:
            oldest = self._slots.popleft()
            oldest.data, oldest.is_evicted = None, True
        slot = LastWrite()
        self._slots.append(slot)
        return slot
