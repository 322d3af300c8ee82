"""Detects that a broker's process has ended, so that its partitions fail over without waiting for the session timeout.

Every voter keeps an idle connection to each unfenced broker. When the process ends, its host closes that connection and refuses the
next one. A host that is slow, partitioned or powered off does neither, and its broker keeps the full session. A firewall or a proxy can
refuse connections to a live broker too, so `refusal_evidence` also requires that the broker's heartbeats have stopped.
`odradek.fence.ended.brokers=false` turns fast fencing off.

Observers do not watch. If every node did, the TLS handshakes of a starting cluster would grow with the square of its size, time out, and be
repeated until the nodes had no CPU time left for heartbeats.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.net.dialler import Dialler
from odradek.net.frame_connection import FrameConnection
from odradek.net.socket_transport import SocketTransport

# The connect timeout, and the longest pause between two attempts.
INTERVAL_S: Final = 1.0
# The pause after the first of several attempts in a row. It doubles with each further attempt.
BACKOFF_S: Final = Backoff(0.02, INTERVAL_S)
# A broker that an active controller has left unfenced during this many failed attempts is sending heartbeats.
SURVIVED_ATTEMPTS_MIN: Final = 12


@dataclass(slots=True)
class _Watched:
    """One incarnation of a broker. Times are on the event loop's clock."""

    epoch: int
    connection: SocketTransport | None = None
    # A refusal proves nothing about a broker that was never reached: its port may not be open yet, or not be reachable from this host.
    was_reached: bool = False
    next_attempt_s: float = 0.0
    backoff_s: float = BACKOFF_S.first
    # The failed attempts in a row before which the metadata had advanced, and the metadata offset at the last one.
    survived_count: int = 0
    metadata_offset: int = -1

    @property
    def is_only_unreachable(self) -> bool:
        """A newly elected controller relies on this, because no heartbeat has reached it yet."""
        return self.survived_count >= SURVIVED_ATTEMPTS_MIN


@final
class ProcessWatch:
    """Watches the other brokers. `on_ended` is called repeatedly with the id of a broker that refuses connections, until it is fenced."""

    __slots__ = ("_brokers", "_dialler", "_is_voter", "_metadata", "_node_id", "_on_ended", "_wake", "_watched")

    def __init__(
        self,
        metadata: MetadataPublisher,
        brokers: BrokerPeers,
        dialler: Dialler,
        node_id: int,
        on_ended: Callable[[int], None],
        is_voter: Callable[[], bool] = lambda: True,
    ) -> None:
        self._metadata = metadata
        self._brokers = brokers
        self._dialler = dialler
        self._node_id = node_id
        self._on_ended = on_ended
        self._is_voter = is_voter
        self._watched: dict[int, _Watched] = {}
        self._wake = asyncio.Event()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Start watching a broker as soon as it is unfenced."""
        if delta.cluster.changed_brokers:
            self._wake.set()

    def on_voter_refused(self, node_id: int) -> None:
        """A voter's controller port refused a connection. Its broker has ended too, unless the connection to that broker is still open."""
        watched = self._watched.get(node_id)
        if watched is None or (watched.connection is None and not watched.is_only_unreachable):
            self._on_ended(node_id)

    async def run(self) -> None:
        """Watch until cancelled."""
        loop = asyncio.get_running_loop()
        while not self._is_voter():
            await asyncio.sleep(INTERVAL_S)
        while True:
            self._wake.clear()
            self._update_watched()
            due = [item for item in self._watched.items() if item[1].connection is None and item[1].next_attempt_s <= loop.time()]
            await asyncio.gather(*(self._connect(broker_id, watched) for broker_id, watched in due))
            next_attempts = [watched.next_attempt_s for watched in self._watched.values() if watched.connection is None]
            with suppress(TimeoutError):
                async with asyncio.timeout(max(min(next_attempts) - loop.time(), BACKOFF_S.first) if next_attempts else None):
                    await self._wake.wait()

    def _unfenced_epoch(self, broker_id: int) -> int | None:
        broker = self._metadata.image.cluster.brokers.get(broker_id)
        return None if broker is None or broker.is_fenced else broker.epoch

    def _update_watched(self) -> None:
        for broker_id, watched in list(self._watched.items()):
            if self._unfenced_epoch(broker_id) != watched.epoch:
                del self._watched[broker_id]
                if watched.connection is not None:
                    watched.connection.abort("")
        for broker_id, broker in sorted(self._metadata.image.cluster.brokers.items()):
            if not broker.is_fenced and broker_id != self._node_id and broker_id not in self._watched:
                self._watched[broker_id] = _Watched(broker.epoch)

    async def _connect(self, broker_id: int, watched: _Watched) -> None:
        # A proxy accepts and then closes when its broker is gone, so a successful attempt backs off too. Only a quiet period resets it.
        now_s = asyncio.get_running_loop().time()
        if now_s - watched.next_attempt_s >= INTERVAL_S:
            watched.backoff_s = BACKOFF_S.first
        watched.next_attempt_s = now_s + watched.backoff_s
        watched.backoff_s = BACKOFF_S.after(watched.backoff_s)
        try:
            async with asyncio.timeout(INTERVAL_S):
                address = self._brokers.address_of(broker_id)
                watched.connection = await self._dialler.dial(address.host, address.port, _on_frame, partial(self._on_closed, watched))
        except ConnectionRefusedError:
            self._count_failure(watched)
            if watched.was_reached and not watched.is_only_unreachable and self._unfenced_epoch(broker_id) == watched.epoch:
                self._on_ended(broker_id)
        except OSError:
            # This includes a timeout. The broker's state is unknown, so its session decides.
            self._count_failure(watched)
        else:
            watched.was_reached = True
            watched.survived_count = 0

    def _count_failure(self, watched: _Watched) -> None:
        offset = self._metadata.image.offset
        if offset != watched.metadata_offset:
            watched.metadata_offset = offset
            watched.survived_count += 1

    def _on_closed(self, watched: _Watched) -> None:
        watched.connection = None
        self._wake.set()


def _on_frame(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
    connection.close("a broker sent a response without a request")
