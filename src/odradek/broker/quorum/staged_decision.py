"""A controller decision whose records are not committed yet."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import field

from odradek.base.errors import RequestRefused
from odradek.base.quick_dataclass import dataclass
from odradek.controller.controller import MetadataUpdate
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.message import Message


@dataclass(slots=True)
class StagedDecision:
    """A staged decision, or one slice of a large one. `values` are its encoded `records`, and `rest` the records of the later slices.

    Each waiter gets its own future. A request may be driven manually until it suspends and then continue as a task
    (`broker.requests.same_turn`), and asyncio rejects a future that a second coroutine has started to await in between.
    """

    records: Sequence[MetadataRecord]
    values: Sequence[bytes]
    update: MetadataUpdate
    rest: Sequence[MetadataRecord] = ()
    request: Message | None = None
    waiting: list[asyncio.Future[None]] = field(default_factory=list)

    def outcome(self) -> asyncio.Future[None]:
        """Return a new future, for one caller, that completes when the decision is committed and fails if it is discarded."""
        committed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.waiting.append(committed)
        return committed

    def complete(self) -> None:
        for waiting in self.waiting:
            if not waiting.done():
                waiting.set_result(None)

    def refuse(self, refusal: RequestRefused) -> None:
        for waiting in self.waiting:
            if not waiting.done():
                waiting.set_exception(refusal)
                # Mark the exception as retrieved. The waiter may be gone, and asyncio would then log it.
                waiting.exception()
        # The error's traceback leads back to this object. A dedicated controller never collects a cycle through frozen objects.
        self.waiting.clear()
