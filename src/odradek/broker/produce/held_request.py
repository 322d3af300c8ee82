"""A Produce request that is suspended before anything is staged, and later resumes as if it had just arrived.

As in Kafka, its connection is blocked meanwhile, so a producer's batches stay in order; other connections are not affected. The state at
the time it resumes applies: the partition leader, the producer's sequence number, and whether its transaction is still open. If the
connection closes or the node stops first, the request was never acknowledged and is dropped.
"""

from __future__ import annotations

import logging
from typing import final

from odradek.broker.produce.request import ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import HeldResponse

log = logging.getLogger(__name__)


@final
class HeldRequest:
    """A suspended request. Its holder must call `go_on`, `start_again` or `give_up`."""

    __slots__ = ("_connection", "_data", "_frame", "_held", "_produce", "is_over")

    def __init__(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> None:
        self._connection = connection
        self._frame = frame
        self._data = data
        self._produce = produce
        self.is_over = False
        # Keeps the connection open for the response, and makes a graceful shutdown wait for it.
        self._held: HeldResponse = connection.hold()
        connection.is_blocked = True
        connection.waiting_request = self

    def cancel(self) -> None:
        """Drop the request because its connection has closed."""
        self.is_over = True

    def hurry(self) -> None:
        """Do nothing: the request waits for this node's own work, not for more data."""

    def go_on(self) -> None:
        """Resume the request. It may be suspended again."""
        self._resume(is_converted=True)

    def start_again(self) -> None:
        """Like `go_on`, for a request that was suspended before its validation."""
        self._resume(is_converted=False)

    def _resume(self, *, is_converted: bool) -> None:
        if self.is_over:
            return
        connection = self._connection
        self._release()
        connection.is_blocked = False
        try:
            if is_converted:
                self._produce.take_converted(connection, self._frame, self._data)
            else:
                self._produce.take(connection, self._frame, self._data)
        except Exception as error:  # a bug: close only this connection
            self._fail("a produce request could not be processed", error)

    def give_up(self, reason: str, error: BaseException) -> None:
        """Close the connection, because the awaited operation failed."""
        if not self.is_over:
            self._release()
            self._fail(reason, error)

    def _release(self) -> None:
        self.is_over = True
        self._connection.waiting_request = None
        self._held.fulfil([])

    def _fail(self, reason: str, error: BaseException) -> None:
        log.error("a produce request failed unexpectedly", extra={"reason": reason}, exc_info=error)
        self._connection.close(reason)
