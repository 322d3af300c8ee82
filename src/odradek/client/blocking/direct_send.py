"""The part of the blocking `send` that runs for every record, in the caller's thread. mypyc compiles it; it also runs interpreted."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, final

from odradek.base.errors import Misuse
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import RecordPlacement, WaitingRecord

CLOSED_INSIDE: Final = "the producer was closed during this call, and the record may not have been sent"


@final
class DirectSend:
    """Does what the asyncio `send` does, while it holds the lock of the producer's loop."""

    __slots__ = ("_acquire", "_new_future", "_placement", "_producer", "_release", "_send_when_it_fits", "_thread", "is_closed_inside")

    def __init__(
        self, producer: Any, thread: Any, new_future: Callable[[], Any], send_when_it_fits: Callable[[str, WaitingRecord], None]
    ) -> None:
        self._send_when_it_fits = send_when_it_fits
        self._producer = producer
        self._thread = thread
        self._new_future = new_future
        # Calling these costs half as much as a `with` statement.
        self._acquire: Any = thread.lock.acquire
        self._release: Any = thread.lock.release
        self._placement: RecordPlacement | None = None
        # Set when a signal handler closes the producer in the middle of a `send`.
        self.is_closed_inside = False

    def send(self, topic: str, key: Any, value: Any, partition: int | None, headers: Any, timestamp_ms: int | None) -> Any:
        """Return the record's future. This waits while the buffer is full."""
        producer = self._producer
        if not producer._is_plain:
            # In a forked child, the lock may be held by a thread that no longer exists.
            self._thread.check_not_forked()
        delivery: Delivery | WaitingRecord | None = None
        try:
            # Inside the `try`, so that Ctrl-C just after this call cannot leave the lock held.
            self._acquire()
            placement = self._placement
            if placement is not None and producer._is_plain:
                delivery = placement.send(topic, key, value, partition, headers, timestamp_ms)
            else:
                delivery = producer._send_watched(topic, key, value, partition, headers, timestamp_ms)
                self._placement = producer._placement
            if self.is_closed_inside:
                raise Misuse(CLOSED_INSIDE)
        except (KeyboardInterrupt, SystemExit):
            # The record may be in a new batch of which the sender has not been notified.
            if producer._is_open:
                self._thread.post(producer._wake)
            raise
        finally:
            try:  # noqa: SIM105
                self._release()
            except RuntimeError:
                # Ctrl-C interrupted the wait for the lock.
                pass
        if isinstance(delivery, WaitingRecord):
            self._send_when_it_fits(topic, delivery)
            delivery = delivery.delivery
        future = self._new_future()
        future.delivery = delivery
        future.thread = self._thread
        return future
