"""The steady state of a follower's fetcher: applies each response, and sends the next request without a task.

For example, a response with one batch arrives, `replica_copier` appends it, and `leader_session` builds the request that reports the new
log end offset. That request waits until the batch is durable, because the leader takes it as an acknowledgement. The fetcher's
task in `follower_fetchers` is woken only if there is nothing to fetch, or a log must be reset.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, final

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.base.errors import ProtocolViolation
from odradek.broker.replicas.leader_session import LeaderSession
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.replica_copier import ReplicaCopier
from odradek.net.frame_connection import FrameConnection
from odradek.storage.files.disk_health import SLOW_WRITE_S

if TYPE_CHECKING:
    from odradek.broker.replicas.follower_fetchers import FetcherParts


@final
class FetchCycle:
    """Keeps one request to a leader in flight."""

    def __init__(
        self,
        session: LeaderSession,
        parts: FetcherParts,
        wake: Callable[[], None],
        on_reached: Callable[[], None],
        on_moved_to_remote: Callable[[Partition, int], None],
    ) -> None:
        """`on_reached` is called for the first response after `is_reached` was cleared."""
        self._session = session
        self._node_id: int = parts.node_id
        self._broker_epoch: Callable[[], int] = parts.broker_epoch
        self._clock: Clock = parts.clock
        self._after_round: Callable[[Callable[[], None]], None] = parts.after_round
        self._awaits_round = False
        self._wake = wake
        self._on_reached = on_reached
        self._on_moved_to_remote = on_moved_to_remote
        self._connection: FrameConnection | None = None
        self._write_timer: asyncio.TimerHandle | None = None
        # When the in-flight request was sent, or None if there is none.
        self.sent_ms: int | None = None
        # Whether the in-flight request lacks a followed partition.
        self.is_outdated = False
        self.is_reached = False
        self.copier = ReplicaCopier(session, parts.partitions, parts.throttle, parts.large_writes, self._on_written)

    def send_next(self, connection: FrameConnection) -> bool:
        """Send the next request. Returns False if there is nothing to fetch before the session's `due_ms`.

        If the last response is still being written or synced, `_resume` sends the request afterwards.
        """
        now_ms = monotonic_ms_of(self._clock)
        self._connection = connection
        if self.copier.is_writing or self._waits_for_round():
            self.sent_ms = now_ms
            if self._write_timer is None:
                self._write_timer = asyncio.get_running_loop().call_later(SLOW_WRITE_S, self._on_slow_write)
            return True
        if self._write_timer is not None:
            self._write_timer.cancel()
            self._write_timer = None
        broker_epoch = self._broker_epoch
        request = self._session.next_request(self._node_id, broker_epoch(), now_ms)
        if request is None:
            self.sent_ms = None
            return False
        self.sent_ms = now_ms
        connection.send(request)
        return True

    def _waits_for_round(self) -> bool:
        if not self.copier.is_syncing():
            return False
        if not self._awaits_round:
            self._awaits_round = True
            after_round = self._after_round
            after_round(self._on_round)
        return True

    def _on_round(self) -> None:
        self._awaits_round = False
        # Without the timer, the request has been sent.
        if self._write_timer is not None:
            self._resume()

    def on_response(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        self.sent_ms = None
        copier = self.copier
        try:
            copier.take(data, start, end, monotonic_ms_of(self._clock))
        except ProtocolViolation as error:
            connection.close(str(error))
            return
        if not self.is_reached:
            self.is_reached = True
            self._on_reached()
        if copier.moved_to_remote:
            moved, copier.moved_to_remote = copier.moved_to_remote, []
            for partition, log_start_offset in moved:
                self._on_moved_to_remote(partition, log_start_offset)
        self.is_outdated = False
        if not self.send_next(connection) or copier.out_of_range:
            self._wake()

    def on_closed(self) -> None:
        self._connection = None
        self.sent_ms = None

    def _on_written(self) -> None:
        """Called when a thread has written part of the last response."""
        was_waiting = self.copier.is_writing
        self.copier.finish(monotonic_ms_of(self._clock))
        if was_waiting and not self.copier.is_writing:
            self._resume()

    def _on_slow_write(self) -> None:
        self._write_timer = None
        self.copier.detach(monotonic_ms_of(self._clock))
        self._resume()

    def _resume(self) -> None:
        if self._connection is not None and not self.send_next(self._connection):
            self._wake()
