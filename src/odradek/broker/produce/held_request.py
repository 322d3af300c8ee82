"""A Produce request of which nothing is staged yet, and which goes on later as if it had come then.

Its connection waits for it, as in Kafka, so the batches of a producer keep their order; other connections do not wait. What holds for a
partition when it goes on decides: who leads it, which sequence the producer has reached, whether its transaction is still open. A request
whose connection or node ends meanwhile was never acknowledged, and is forgotten.
"""

from __future__ import annotations

import logging
from typing import final

from odradek.broker.produce.request import ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import HeldResponse

log = logging.getLogger("odradek.broker.produce")


@final
class HeldRequest:
    """One request. Who holds it ends that with `go_on` or `give_up`."""

    __slots__ = ("_connection", "_data", "_frame", "_held", "_is_over", "_produce")

    def __init__(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> None:
        self._connection = connection
        self._frame = frame
        self._data = data
        self._produce = produce
        self._is_over = False
        # Keeps the connection open for the response, and a node that stops from leaving before it.
        self._held: HeldResponse = connection.hold()
        connection.is_blocked = True
        connection.waiting_request = self

    def cancel(self) -> None:
        """The connection is gone."""
        self._is_over = True

    def hurry(self) -> None:
        """Nothing to do: it waits for this node, and not for more to come."""

    def go_on(self) -> None:
        """Have it decided, or held again."""
        if self._is_over:
            return
        connection = self._connection
        self._release()
        connection.is_blocked = False
        try:
            self._produce.take_converted(connection, self._frame, self._data)
        except Exception as error:  # a mistake of ours: it costs this connection, and nobody else anything
            self._fail("a produce request could not be decided", error)

    def give_up(self, reason: str, error: BaseException) -> None:
        """What it waited for has failed, which costs it its connection."""
        if not self._is_over:
            self._release()
            self._fail(reason, error)

    def _release(self) -> None:
        self._is_over = True
        self._connection.waiting_request = None
        self._held.fulfil([])

    def _fail(self, reason: str, error: BaseException) -> None:
        log.error("a produce request could not go on", extra={"reason": reason}, exc_info=error)
        self._connection.close(reason)
