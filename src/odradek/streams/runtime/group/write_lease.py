"""Without a transaction, no broker rejects the writes of an evicted worker. So the worker's producer stops itself before the eviction.

The producer may send only during a *lease*, which each heartbeat renews, and which is much shorter than the session. With the defaults:

    0 s     the worker sends a heartbeat, has the count 16 in its producer, and is frozen
    22.5 s  its lease ends
    45 s    the coordinator evicts it, and its successor counts to 100
    60 s    it resumes. The producer holds the 16, the next heartbeat reports the eviction, and the 16 is discarded

If the heartbeat succeeds instead, the producer continues, and nothing is repeated. The lease is checked below the client, immediately
before the last byte of each request, because a broker ignores an incomplete request.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Any, Final, cast, final

from odradek.client import ClientError, Connector
from odradek.client.connection.core.address import Address
from odradek.net.keepalive import limit_retransmission
from odradek.streams.runtime.group.membership import Membership

_WATCH_S: Final = 0.1
_SEND_RETRY_S: Final = 0.002
_HOLD_RETRY_S: Final = 0.02
# A pause that exceeds a poll by this much ends the lease early. A successor with the same `group.instance.id` waits for no session.
_PAUSE_S_MIN: Final = 5.0
# With this SO_LINGER, closing a socket discards what the kernel has not delivered yet.
_DISCARD_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class LeaseRevoked(ClientError):
    def __init__(self) -> None:
        super().__init__("the worker has lost its tasks, so it discards the records that it has not written yet")


@final
class WriteLease:
    """Belongs to one producer. It restricts that producer between `on_records` and `on_flushed`, and for good after `revoke`."""

    def __init__(self, membership: Membership, now_ms: Callable[[], int], *, poll_s: float) -> None:
        self.is_revoked = False
        self._membership = membership
        self._now_ms = now_ms
        self._clock = asyncio.get_running_loop().time
        self._pause_s_min = poll_s + _PAUSE_S_MIN
        self._running_s, self._running_ms = self._clock(), now_ms()
        # Only a heartbeat that was sent after this time counts.
        self._resumed_s = -inf
        self._has_records = False
        self._watching: asyncio.Task[None] | None = None
        self._writers: list[_LeasedWriter] = []
        self._waits: list[asyncio.Timeout] = []

    def restrict(self, connector: Connector) -> Connector:
        """Return a connector whose connections obey this lease."""

        async def connect(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
            reader, writer = await connector(address)
            leased = _LeasedWriter(writer, self._may_send, self._membership.lease_s)
            self._writers = [*(known for known in self._writers if not known.transport.is_closing()), leased]
            return reader, cast("asyncio.StreamWriter", leased)

        return connect

    @property
    def has_records(self) -> bool:
        """Whether the producer may have records that are not acknowledged."""
        return self._has_records

    def on_records(self) -> None:
        self._has_records = True
        if self._watching is None or self._watching.done():
            self._watching = asyncio.create_task(self._watch(), name="write lease")

    def on_flushed(self) -> None:
        self._has_records = False

    def revoke(self) -> None:
        """Discard everything that has not left this machine, and interrupt the callers that wait for the producer."""
        if not self.is_revoked:
            self.is_revoked = True
            self._reset_connections()
            for wait in self._waits:
                wait.reschedule(0)

    async def close(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
            await asyncio.wait([self._watching])

    @asynccontextmanager
    async def until_revoked(self) -> AsyncIterator[None]:
        """Raise LeaseRevoked instead of waiting for records that will never be sent."""
        if self.is_revoked:
            raise LeaseRevoked
        try:
            async with asyncio.timeout(None) as wait:
                self._waits.append(wait)
                try:
                    yield
                finally:
                    self._waits.remove(wait)
        except TimeoutError:
            if not wait.expired():
                raise
            raise LeaseRevoked from None

    def _may_send(self) -> bool:
        if self.is_revoked:
            return False
        return not self._has_records or (self._left_s() > 0 and not self._membership.identity.is_lost)

    def note_running(self) -> None:
        """Call this once per poll. The event loop's clock stops while the machine is suspended, so this also reads the wall clock."""
        now_s, now_ms = self._clock(), self._now_ms()
        if now_s - self._running_s > self._pause_s_min:
            self._resumed_s = self._running_s + self._pause_s_min
        elif now_ms - self._running_ms > 1_000 * self._pause_s_min:
            self._resumed_s = now_s
        self._running_s, self._running_ms = now_s, now_ms

    def _left_s(self) -> float:
        self.note_running()
        confirmed_s = self._membership.confirmed_s
        return -inf if confirmed_s < self._resumed_s else confirmed_s + self._membership.lease_s - self._clock()

    async def _watch(self) -> None:
        was_held = True
        async with asyncio.TaskGroup() as renewals:
            renewing: asyncio.Task[None] | None = None
            while self._has_records and not self.is_revoked:
                if self._membership.identity.is_lost:
                    self.revoke()
                    break
                left_s = self._left_s()
                if was_held and left_s <= 0:
                    # The kernel would otherwise deliver their requests whenever the network returns.
                    self._reset_connections()
                was_held = left_s > 0
                if left_s < self._membership.lease_s / 2 and (renewing is None or renewing.done()):
                    renewing = renewals.create_task(self._membership.confirm_while_joining())
                await asyncio.sleep(_WATCH_S)
            if renewing is not None:
                renewing.cancel()
            # The group takes a turn to end, in which `on_records` has to start another task.
            self._watching = None

    def _reset_connections(self) -> None:
        for writer in self._writers:
            writer.transport.abort()


@final
class _LeasedWriter:
    """The part of `asyncio.StreamWriter` that a connection uses. Each `write` is one request."""

    def __init__(self, writer: asyncio.StreamWriter, may_send: Callable[[], bool], lease_s: float) -> None:
        self.transport = writer.transport
        self._writer = writer
        self._may_send = may_send
        self._unsent: deque[memoryview] = deque()
        if (connected := writer.get_extra_info("socket")) is not None:
            # This also works while the process is frozen.
            limit_retransmission(connected, lease_s)
            with suppress(OSError):
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _DISCARD_ON_CLOSE)

    def write(self, request: bytes | bytearray | memoryview) -> None:
        view, is_idle = memoryview(request), not self._unsent
        self._unsent += (view[:-1], view[-1:])
        if is_idle:
            self._send()

    def _send(self) -> None:
        """What the transport has buffered is sent without a check, so it never gets a last byte before its buffer is empty."""
        while self._unsent and not self.transport.is_closing():
            is_buffering = self.transport.get_write_buffer_size() > 0
            if is_buffering or not self._may_send():
                asyncio.get_running_loop().call_later(_SEND_RETRY_S if is_buffering else _HOLD_RETRY_S, self._send)
                return
            self._writer.write(self._unsent.popleft())
        self._unsent.clear()

    async def drain(self) -> None:
        while self._unsent:
            await asyncio.sleep(_SEND_RETRY_S)
        await self._writer.drain()

    def get_extra_info(self, name: str) -> Any:
        return self._writer.get_extra_info(name)

    async def wait_closed(self) -> None:
        await self._writer.wait_closed()
