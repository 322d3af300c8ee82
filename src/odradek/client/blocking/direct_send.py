"""The part of the blocking `send` that runs for every record, in the caller's thread. mypyc compiles it; it also runs interpreted."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, final

from odradek.base.errors import Misuse
from odradek.client.errors import BufferFull, ClientError
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import RecordPlacement, WaitingRecord, as_client_error

CLOSED_INSIDE: Final = "the producer was closed during this call, and the record may not have been sent"


@final
class DirectSend:
    """Does what the asyncio `send` does, while it holds the lock of the producer's loop."""

    __slots__ = ("_acquire", "_new_future", "_placement", "_producer", "_release", "_thread", "is_closed_inside", "note_send")

    def __init__(self, producer: Any, thread: Any, future_type: type) -> None:
        self._producer = producer
        self._thread = thread
        # A subclass holds the thread, so that each future needs only one assignment.
        self._new_future: Callable[[], Any] = type(future_type.__name__, (future_type,), {"__slots__": (), "thread": thread})
        # Calling these costs half as much as a `with` statement.
        self._acquire: Any = thread.lock.acquire
        self._release: Any = thread.lock.release
        self._placement: RecordPlacement | None = None
        # Set when a signal handler closes the producer in the middle of a `send`.
        self.is_closed_inside = False
        # Set once several threads flush.
        self.note_send: Callable[[], None] | None = None

    def send(self, topic: str, key: Any, value: Any, partition: int | None, headers: Any, timestamp_ms: int | None) -> Any:
        """Return the record's future. This waits while the buffer is full."""
        producer = self._producer
        delivery: Delivery | WaitingRecord | None = None
        if self.note_send is not None:
            self.note_send()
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
        except KeyboardInterrupt, SystemExit:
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
        return future

    def _send_when_it_fits(self, topic: str, record: WaitingRecord) -> None:
        try:
            is_accepted = False
            while not is_accepted:
                self._wait_for_buffer_space()
                with self._thread.lock:
                    is_accepted = self._producer._send_serialized(topic, record)
        except Exception as error:
            with self._thread.lock:
                record.delivery.fail(as_client_error(error))
            raise
        except BaseException:
            # The record may be in a new batch of which the sender has not been notified.
            self._thread.post(self._producer._wake)
            raise
        if self.is_closed_inside:
            raise Misuse(CLOSED_INSIDE)

    def _wait_for_buffer_space(self) -> None:
        try:
            if self._thread.is_current:
                raise BufferFull("buffer.memory is full, and a callback cannot wait for buffer space: send from another thread")
            self._thread.run(self._producer.wait_for_buffer_space())
        except ClientError as error:
            with self._thread.lock:
                self._producer._fail_transaction(error)
            raise
