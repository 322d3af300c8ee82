"""One channel to each other broker, which carries transaction checks, transaction markers and share state as Kafka requests.

The calls of a turn are sent together after its responses (`peer_calls` decides the batches), and their results arrive through callbacks in
the turn that reads the response. A broker serves one request per connection at a time, so a channel keeps a pool of connections and gives
each request its own. A slow request then delays only its own calls, and two brokers never wait for each other's connection.

Every call finishes exactly once and is never sent again: its owner retries, because only the owner knows the current leader or coordinator.
A broker whose host has vanished closes no connection, so its calls fail as soon as it is fenced or registers again.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import ProtocolViolation
from odradek.broker.coordinators.peer_calls import CallQueue, PeerCall
from odradek.broker.coordinators.peer_connection import PeerConnection
from odradek.broker.quorum.wait_log import Waits, address_text, failure_reason
from odradek.net.frame_connection import FrameConnection
from odradek.net.peer_client import Address
from odradek.net.turn import Turn
from odradek.protocol.apis import API_BY_KEY

if TYPE_CHECKING:
    from collections.abc import Mapping

    from odradek.broker.background import Tasks
    from odradek.broker.quorum.broker_peers import BrokerPeers
    from odradek.metadata.cluster import BrokerRegistration
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage
    from odradek.net.dialler import Dialler

log = logging.getLogger(__name__)

# Kafka's `socket.connection.setup.timeout.ms`. An attempt continues when its calls have timed out, so that later calls can use it.
CONNECT_TIMEOUT_MS: Final = 10_000
CONNECTING_MAX: Final = 4
# Idle connections beyond this number are closed when they have not been needed for a while.
IDLE_KEPT: Final = 4
SURPLUS_IDLE_MS_MAX: Final = 60_000
MS_PER_S: Final = 1_000


@final
class PeerChannels:
    """The channels of one broker. `client_id` identifies it in the other brokers' logs. Subscribe it to the metadata."""

    def __init__(
        self, brokers: BrokerPeers, dialler: Dialler, turn: Turn, loop: asyncio.AbstractEventLoop, tasks: Tasks, client_id: str
    ) -> None:
        self.brokers = brokers
        self.dialler = dialler
        self.turn = turn
        self.loop = loop
        self.tasks = tasks
        self.client_id = client_id
        self.waits = Waits()
        self._channels: dict[int, _Channel] = {}
        self._known_brokers: Mapping[int, BrokerRegistration] = {}
        self._is_closed = False

    def send(self, broker_id: int, call: PeerCall) -> None:
        """Queue `call`. It never finishes before this method returns."""
        if self._is_closed:
            self.fail([call])
            return
        channel = self._channels.get(broker_id)
        if channel is None:
            channel = self._channels[broker_id] = _Channel(self, broker_id)
        channel.add(call)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Abandon the channel to each broker that was fenced, was unregistered or has registered again."""
        known = self._known_brokers
        self._known_brokers = image.cluster.brokers
        for broker_id in list(self._channels):
            if _is_gone(known.get(broker_id), image.cluster.brokers.get(broker_id)):
                self.fail(self._channels.pop(broker_id).close())

    def close(self) -> None:
        """Close all connections, and fail the unfinished and all later calls."""
        self.fail(self.abort())

    def abort(self) -> list[PeerCall]:
        """Close all connections, and return the unfinished calls."""
        self._is_closed = True
        channels, self._channels = self._channels, {}
        return [call for channel in channels.values() for call in channel.close()]

    def fail(self, calls: list[PeerCall]) -> None:
        """Finish calls that have no result.

        A connection can close while a turn sends its responses. A callback that ran then could queue a Produce response that is sent before
        its records are written.
        """
        if calls:
            self.loop.call_soon(_finish_all, calls)


@final
class _Channel:
    """The calls and connections to one broker."""

    def __init__(self, owner: PeerChannels, broker_id: int) -> None:
        self._owner = owner
        self._broker_id = broker_id
        self._queue = CallQueue()
        # Every connection is in exactly one of these three. The last idle one is used first.
        self._connecting: dict[PeerConnection, asyncio.Task[None]] = {}
        self._idle: list[PeerConnection] = []
        self._busy: dict[PeerConnection, None] = {}
        self._address: Address | None = None
        self._is_flush_due = False
        self._has_failed = False
        self._timer: asyncio.TimerHandle | None = None
        self._armed_for_ms = 0

    def add(self, call: PeerCall) -> None:
        self._queue.add(call, self._now_ms())
        self._request_flush()

    def close(self) -> list[PeerCall]:
        """Close the connections, and return the unfinished calls."""
        if self._timer is not None:
            self._timer.cancel()
        calls: list[PeerCall] = []
        for connection in [*self._connecting, *self._idle, *self._busy]:
            calls += self._drop(connection)
        return calls + self._queue.take_all_waiting()

    # Sending

    def _request_flush(self) -> None:
        if not self._is_flush_due and self._queue.has_waiting_calls:
            self._is_flush_due = True
            self._owner.turn.after_sending(self._flush)

    def _flush(self) -> None:
        """Send every request that is ready and has a connection, and open connections for the others."""
        self._is_flush_due = False
        now_ms = self._now_ms()
        queue = self._queue
        unconnected_count = 0
        for lane in queue.ready_lanes(now_ms):
            while queue.is_ready(lane, now_ms):
                connection = self._take_idle()
                if connection is None:
                    unconnected_count += 1
                    break
                self._busy[connection] = None
                try:
                    connection.send(queue.begin(lane, now_ms))
                except ProtocolViolation as violation:
                    self._on_failure(connection, str(violation))
                self._arm(connection.deadline_ms, now_ms)
        while len(self._connecting) < min(unconnected_count, CONNECTING_MAX):
            connection = PeerConnection(self._owner.client_id, now_ms + CONNECT_TIMEOUT_MS)
            self._connecting[connection] = self._owner.tasks.create_task(self._connect(connection), name="connection to a broker")
            self._arm(connection.deadline_ms, now_ms)
        for wake_ms in queue.wake_times_ms(now_ms):
            self._arm(wake_ms, now_ms)

    def _take_idle(self) -> PeerConnection | None:
        while self._idle:
            connection = self._idle.pop()
            if not connection.is_session_due:
                return connection
            connection.close()
        return None

    async def _connect(self, connection: PeerConnection) -> None:
        try:
            address = self._owner.brokers.address_of(self._broker_id)
            self._address = address
            transport, session = await self._owner.dialler.dial_with_session(
                address.host, address.port, partial(self._on_frame, connection), partial(self._on_closed, connection)
            )
        except (OSError, ProtocolViolation) as error:
            self._on_failure(connection, failure_reason(error))
            return
        connection.request_versions(transport, session)
        if connection not in self._connecting:
            connection.close()

    # Receiving

    def _on_frame(self, connection: PeerConnection, frames: FrameConnection, data: bytes, start: int, end: int) -> None:
        calls: list[PeerCall] = []
        try:
            if connection in self._connecting:
                connection.read_versions(data, start, end)
                del self._connecting[connection]
            else:
                batch = connection.read_response(data, start, end)
                del self._busy[connection]
                self._queue.end(batch)
                calls = batch.calls
        except ProtocolViolation as violation:
            self._on_failure(connection, str(violation))
            return
        now_ms = self._now_ms()
        connection.deadline_ms = now_ms + SURPLUS_IDLE_MS_MAX
        self._idle.append(connection)
        if len(self._idle) > IDLE_KEPT:
            self._arm(self._idle[0].deadline_ms, now_ms)
        if self._has_failed and calls:
            self._has_failed = False
            self._owner.waits.end(self._broker_id)
        self._request_flush()
        _finish_all(calls)

    # Failures and timeouts

    def _on_closed(self, connection: PeerConnection) -> None:
        if connection in self._idle:
            self._idle.remove(connection)
        else:
            self._on_failure(connection, connection.close_reason)

    def _on_failure(self, connection: PeerConnection, reason: str) -> None:
        """The broker may be gone, so the calls that would follow fail too, and their retries go to the current leaders."""
        is_connecting = connection in self._connecting
        if not is_connecting and connection not in self._busy and connection not in self._idle:
            return
        batch = connection.batch
        calls = self._drop(connection)
        if batch is not None:
            calls = calls + self._queue.take_waiting(batch.lane)
        elif is_connecting:
            calls = self._queue.take_all_waiting()
        for idle in list(self._idle):
            self._drop(idle)
        self._fail(calls, reason)
        self._request_flush()

    def _drop(self, connection: PeerConnection) -> list[PeerCall]:
        """Forget and close a connection. Returns the calls that were in flight."""
        task = self._connecting.pop(connection, None)
        if task is not None:
            task.cancel()
        self._busy.pop(connection, None)
        if connection in self._idle:
            self._idle.remove(connection)
        batch, connection.batch = connection.batch, None
        connection.close()
        if batch is None:
            return []
        self._queue.end(batch)
        return batch.calls

    def _fail(self, calls: list[PeerCall], reason: str) -> None:
        if not calls:
            return
        self._has_failed = True
        self._owner.fail(calls)
        waited_s = self._owner.waits.due(self._broker_id, self._owner.loop.time())
        if waited_s is not None:
            address = "unknown" if self._address is None else address_text(self._address)
            extra = {"broker": self._broker_id, "address": address, "request": API_BY_KEY[calls[0].api.key].name, "waited_s": waited_s}
            log.warning("waiting for another broker", extra={**extra, "reason": reason})

    def _arm(self, deadline_ms: int, now_ms: int) -> None:
        """Arm the timer for `deadline_ms`, unless it is armed for an earlier time."""
        if self._timer is not None:
            if self._armed_for_ms <= deadline_ms:
                return
            self._timer.cancel()
        self._armed_for_ms = deadline_ms
        self._timer = self._owner.loop.call_later(max(deadline_ms - now_ms, 1) / MS_PER_S, self._on_time)

    def _on_time(self) -> None:
        self._timer = None
        now_ms = self._now_ms()
        for connection in [*self._connecting, *self._busy]:
            if connection.deadline_ms <= now_ms:
                self._on_failure(connection, "timed out")
            else:
                self._arm(connection.deadline_ms, now_ms)
        self._fail(self._queue.take_expired(now_ms), "timed out")
        while len(self._idle) > IDLE_KEPT and self._idle[0].deadline_ms <= now_ms:
            self._drop(self._idle[0])
        if len(self._idle) > IDLE_KEPT:
            self._arm(self._idle[0].deadline_ms, now_ms)
        self._request_flush()

    def _now_ms(self) -> int:
        return int(self._owner.loop.time() * MS_PER_S)


def _finish_all(calls: list[PeerCall]) -> None:
    for call in calls:
        try:
            call.finish()
        except Exception:
            # The other calls must still get their results.
            log.exception("response of another broker could not be applied")


def _is_gone(before: BrokerRegistration | None, after: BrokerRegistration | None) -> bool:
    if before is None or before is after:
        return False
    if after is None or after.incarnation_id != before.incarnation_id or after.listeners != before.listeners:
        return True
    return after.is_fenced and not before.is_fenced
