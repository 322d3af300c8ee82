"""Holds back the controller's decisions, so that expensive ones cannot keep the event loop from serving the quorum.

In a large cluster, one decision may scan a million partitions, and a rack that returns requests dozens of them together. Followers elect
another leader if their fetches wait for all of that.
"""

from __future__ import annotations

import asyncio
from typing import Final, final

from odradek.protocol.message import Message

# A decision that takes this long is followed by a pause, in which the node reads its sockets.
SLOW_MS: Final = 25
PAUSE_S: Final = 0.003


async def serve_others() -> None:
    """Pause between two slices of long work. A bare yield would not do, because a Raft request takes several turns of the event loop."""
    await asyncio.sleep(PAUSE_S)


@final
class DecisionGate:
    """Closed during a pause, and while a decision is only partly staged. `waiting` holds the requests that wait for it to open."""

    __slots__ = ("_is_partly_staged", "_is_pausing", "_open", "waiting")

    def __init__(self) -> None:
        self._is_partly_staged = False
        self._is_pausing = False
        self._open = asyncio.Event()
        self._open.set()
        self.waiting: dict[object, Message | None] = {}

    @property
    def is_partly_staged(self) -> bool:
        """Whether a decision has records that the controller's image does not include yet."""
        return self._is_partly_staged

    def set_partly_staged(self, is_partly_staged: bool) -> None:
        self._is_partly_staged = is_partly_staged
        self._update()

    def on_decided(self, elapsed_ms: int) -> None:
        """Start a pause if the decision was slow."""
        if elapsed_ms >= SLOW_MS:
            self._set_pausing(True)
            asyncio.get_running_loop().call_later(PAUSE_S, self._set_pausing, False)

    async def wait(self, request: Message | None = None) -> None:
        """Return once the gate is open, without suspending if it already is."""
        ticket = object()
        self.waiting[ticket] = request
        try:
            # An earlier waiter's decision may have closed the gate again.
            while not self._open.is_set():
                await self._open.wait()
        finally:
            del self.waiting[ticket]

    def _set_pausing(self, is_pausing: bool) -> None:
        self._is_pausing = is_pausing
        self._update()

    def _update(self) -> None:
        if self._is_partly_staged or self._is_pausing:
            self._open.clear()
        else:
            self._open.set()
