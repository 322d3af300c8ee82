"""A listening socket: accepts connections within the limits and closes idle ones.

Each connection knows its listener's name, which determines the APIs that it may use and the addresses advertised to it. A wildcard bind
(`PLAINTEXT://:9092`) listens on all interfaces, including IPv6 if available.
"""

from __future__ import annotations

import asyncio
import errno
import itertools
import logging
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache, partial
from typing import Protocol

from odradek.base.clock import Clock
from odradek.base.errors import StartRefused
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.listeners import SecurityProtocol
from odradek.net.connection_limits import ConnectionCounter
from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.net.lanes import BUDGETS_S, CLIENT_LANES, LOGINS, NODE_LANES
from odradek.net.network import Socket
from odradek.net.readiness import Readiness
from odradek.net.receive_budget import ReceiveBudget
from odradek.net.server_network import ReservedPort, ServerNetwork
from odradek.net.socket_transport import SocketTransport
from odradek.net.tls_stream import TlsStream
from odradek.net.tls_transfer import TlsTransfer
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses
from odradek.net.workers import WorkerPool
from odradek.security.client_identity import ClientIdentity, anonymous_client

log = logging.getLogger("odradek.net")

# Limits the accepts per turn, so that a burst of new connections does not starve the open ones.
ACCEPTS_PER_TURN_MAX = 64
# The pause after running out of file descriptors, when the next accept would fail too.
ACCEPT_RETRY_DELAY_S = 0.1
# Rate limit of the warning. At the connection limit, every closed connection would trigger it again.
FULL_LOGGED_INTERVAL_MS = 60_000
SWEEPS_PER_PERIOD = 10
# Connections that exceed the per-IP rate are held open briefly: at most this many, and no longer than in Kafka.
TURNED_AWAY_MAX = 100
TURNED_AWAY_S_MAX = 1.0
SHARED_HOSTS_MAX = 256
SWEEP_INTERVAL_MS_MIN = 20
SWEEP_INTERVAL_MS_MAX = 30_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerOptions:
    """A listener's socket options. Sizes are in bytes, and -1 keeps the system default."""

    name: str
    host: str
    port: int
    backlog: int = 50
    send_buffer_size: int = -1
    receive_buffer_size: int = -1
    frame_size_max: int = 100 << 20
    idle_ms_max: int = 600_000
    # Time limits for the TLS handshake plus authentication, and for receiving one request.
    login_ms_max: int = 60_000
    request_ms_max: int = 300_000
    security_protocol: SecurityProtocol = SecurityProtocol.PLAINTEXT
    is_for_controllers: bool = False


@dataclass(frozen=True, slots=True)
class TlsTerms:
    """A listener's TLS configuration: the context for the next connection, and the mapping from certificate to principal.

    `principal_of` raises OSError if a certificate maps to no principal.
    """

    context: Callable[[], ssl.SSLContext]
    principal_of: Callable[[bytes], str]


@dataclass(frozen=True, slots=True)
class TlsPools:
    """The workers of a TLS listener."""

    handshakes: WorkerPool
    transfers: WorkerPool


class _Observed:
    """A connection's state at the last sweep. Times are monotonic."""

    __slots__ = ("active_turn", "frames_count", "identity", "idle_since_ms", "opened_ms", "request_since_ms", "secured")

    def __init__(self, now_ms: int, active_turn: int, identity: ClientIdentity, secured: TlsStream | None) -> None:
        self.opened_ms = self.idle_since_ms = self.request_since_ms = now_ms
        self.active_turn = active_turn
        self.frames_count = 0
        # The identity before authentication. The connection has a different one once the client has authenticated.
        self.identity = identity
        self.secured = secured


class FrameDispatcher(Protocol):
    """Provides the frame handler for each listener."""

    def handler_for(self, listener_name: str) -> FrameHandler: ...


class Listener:
    """A bound address and the connections accepted on it."""

    def __init__(
        self,
        options: ListenerOptions,
        *,
        loop: asyncio.AbstractEventLoop,
        turn: Turn,
        clock: Clock,
        counter: ConnectionCounter,
        network: ServerNetwork,
        readiness: Readiness,
        receive_buffer: bytearray,
        budget: ReceiveBudget | None = None,
        unsent: UnsentResponses | None = None,
        connection_ids: Iterator[int] | None = None,
        tls: TlsTerms | None = None,
        tls_pools: TlsPools | None = None,
    ) -> None:
        self.options = options
        self.counter = counter
        self.idle_ms_max = options.idle_ms_max
        self._loop = loop
        self._turn = turn
        self._clock = clock
        self._network = network
        self._readiness = readiness
        self._handler: FrameHandler | None = None
        self._receive_buffer = memoryview(receive_buffer)
        self._budget = budget
        self._unsent = unsent
        self._tls = tls
        self._tls_pools = tls_pools
        self._connection_ids = connection_ids or itertools.count(1)
        self._transports: dict[SocketTransport, _Observed] = {}
        self._reserved: ReservedPort | None = None
        self._socket: Socket | None = None
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._full_logged_ms: int | None = None
        self._failure_logged_ms: int | None = None
        self._is_suspended = False
        # Called when a connection cannot be accepted because too many files are open.
        self.on_no_descriptors: Callable[[OSError], None] | None = None
        self.refused_count = 0
        self._turned_away_count = 0

    def bind(self) -> int:
        """Reserve the port and return its number, which the system chooses for port 0. Connections are refused until `listen`.

        Raises:
            StartRefused: the address is in use or does not belong to this machine.
        """
        try:
            self._reserved = self._network.reserve(self.options.host, self.options.port)
        except OSError as error:
            raise self._cannot_listen(self.options.port, error) from error
        return int(self._reserved.getsockname()[1])

    def listen(self) -> None:
        """Stop refusing connections. They wait in the backlog until `open`.

        Raises:
            StartRefused: another process has taken the port.
        """
        assert self._reserved is not None
        port = int(self._reserved.getsockname()[1])
        self._release_port()
        try:
            self._socket = self._network.listen(self.options.host, port, backlog=self.options.backlog)
        except OSError as error:
            raise self._cannot_listen(port, error) from error
        self._socket.setblocking(False)

    def open(self, handler: FrameHandler) -> None:
        """Accept connections, after `listen`, and pass their frames to `handler`."""
        assert self._socket is not None
        self._handler = handler
        self._loop.add_reader(self._socket.fileno(), self._on_acceptable)
        self._arm_sweep()

    def _cannot_listen(self, port: int, error: OSError) -> StartRefused:
        return StartRefused(f"cannot listen on {self.options.host or '*'}:{port} for listener {self.options.name}: {_reason(error)}")

    def _release_port(self) -> None:
        if self._reserved is not None:
            self._reserved.close()
            self._reserved = None

    def stop_accepting(self) -> None:
        """Close the listening socket; open connections stay."""
        self._release_port()
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
            self._socket = None

    def close(self) -> None:
        """Stop accepting and close every connection."""
        self.stop_accepting()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
            self._sweep_timer = None
        for transport in list(self._transports):
            transport.abort("")

    def suspend(self, is_suspended: bool) -> None:
        """While suspended, the listener keeps its port, and closes every connection without reading from it."""
        self._is_suspended = is_suspended
        if is_suspended:
            for transport in list(self._transports):
                transport.abort("")

    def prepare_goodbye(self) -> None:
        """Start a graceful shutdown."""
        for transport in self._transports:
            transport.prepare_goodbye()

    def say_goodbye(self) -> None:
        """Stop taking requests. Each connection closes once its responses are sent and the peer has closed, or on `close`."""
        for transport in list(self._transports):
            transport.say_goodbye()

    @property
    def is_parting(self) -> bool:
        """Whether any connection needs more time to close gracefully."""
        return any(transport.is_parting for transport in self._transports)

    @property
    def has_output(self) -> bool:
        """Whether any connection still has responses to send."""
        return any(transport.has_output for transport in self._transports)

    @property
    def transports(self) -> Iterable[SocketTransport]:
        return self._transports

    @property
    def connections_count(self) -> int:
        return len(self._transports)

    def _on_acceptable(self) -> None:
        assert self._socket is not None
        now_s = self._turn.scheduler.now_s
        deadline_s = now_s() + BUDGETS_S[LOGINS]
        for _ in range(ACCEPTS_PER_TURN_MAX):
            if not self.counter.has_room(self.options.name):
                self._await_room()
                return
            wait_ms = self.counter.wait_ms(self.options.name, self._clock.now_ms())
            if wait_ms > 0:
                self._pause_accepting(wait_ms / 1000)
                return
            try:
                accepted, address = self._socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                self._report_failed_accept(error)
                if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM):
                    self._pause_accepting(ACCEPT_RETRY_DELAY_S)
                return
            self._accept(accepted, address)
            if now_s() >= deadline_s:
                return

    def _report_failed_accept(self, error: OSError) -> None:
        now_ms = self._clock.monotonic_ms()
        if self._failure_logged_ms is None or now_ms - self._failure_logged_ms >= FULL_LOGGED_INTERVAL_MS:
            self._failure_logged_ms = now_ms
            log.warning(
                "accepting a connection failed",
                extra={
                    "listener": self.options.name,
                    "reason": _reason(error),
                    "help": "check whether the system is low on file descriptors or memory",
                },
            )
        if error.errno in (errno.EMFILE, errno.ENFILE) and self.on_no_descriptors is not None:
            self.on_no_descriptors(error)

    def _await_room(self) -> None:
        """Leave new connections in the backlog until a connection closes or the limit is raised."""
        assert self._socket is not None
        self._loop.remove_reader(self._socket.fileno())
        self.counter.wait_for_room(self._resume_accepting)
        now_ms = self._clock.monotonic_ms()
        if self._full_logged_ms is None or now_ms - self._full_logged_ms >= FULL_LOGGED_INTERVAL_MS:
            self._full_logged_ms = now_ms
            log.warning(
                "max.connections is reached: new connections wait", extra={"listener": self.options.name, "connections": self.counter.count}
            )

    def _pause_accepting(self, delay_s: float) -> None:
        assert self._socket is not None
        self._loop.remove_reader(self._socket.fileno())
        self._loop.call_later(delay_s, self._resume_accepting)

    def _resume_accepting(self) -> None:
        if self._socket is not None:
            self._loop.add_reader(self._socket.fileno(), self._on_acceptable)

    def _accept(self, accepted: Socket, address: tuple[str, int]) -> None:
        if self._is_suspended:
            accepted.close()
            return
        client_host, client_port = _plain_host(address[0]), address[1]
        refusal = self.counter.refusal(client_host)
        if refusal is not None:
            self.refused_count += 1
            log.warning(
                "connection refused", extra={"listener": self.options.name, "client": f"{client_host}:{client_port}", "reason": refusal}
            )
            accepted.close()
            return
        early_ms = self.counter.early_ms(client_host, self._clock.monotonic_ms())
        if early_ms > 0:
            self._turn_away(accepted, early_ms)
            return
        try:
            accepted.setblocking(False)
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            if self.options.send_buffer_size > 0:
                accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self.options.send_buffer_size)
            if self.options.receive_buffer_size > 0:
                accepted.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self.options.receive_buffer_size)
            dialled = accepted.getsockname()
        except OSError:  # macOS rejects socket options once the client has reset the connection
            accepted.close()
            return
        assert self._handler is not None
        identity = anonymous_client(client_host, self.options.name, self.options.security_protocol)
        secured: TlsStream | None = None
        if self._tls is None:
            transport = SocketTransport(self._readiness, accepted, self._turn, self._receive_buffer, self._on_transport_closed)
        else:
            pools = self._tls_pools
            assert pools is not None
            secured = TlsStream(
                accepted, self._tls.context(), self._readiness, self._loop.call_soon, is_server=True, handshakes=pools.handshakes
            )
            transport = SocketTransport(
                secured, secured, self._turn, self._receive_buffer, self._on_transport_closed, tls=TlsTransfer(secured, pools.transfers)
            )
        connection = FrameConnection(
            self._handler,
            connection_id=next(self._connection_ids),
            listener_name=self.options.name,
            client=(client_host, client_port),
            dialled=(_plain_host(dialled[0]), dialled[1]),
            frame_size_max=self.options.frame_size_max,
            on_output=transport.touch,
            budget=self._budget,
            identity=identity,
            scheduler=self._turn.scheduler,
            lanes=NODE_LANES if self.options.is_for_controllers else CLIENT_LANES,
        )
        if secured is not None and self._tls is not None:
            secured.on_secured = partial(_identify, connection, self._tls.principal_of)
        self._transports[transport] = _Observed(self._clock.monotonic_ms(), transport.last_active_turn, identity, secured)
        transport.unsent = self._unsent
        transport.start(connection)
        self.counter.opened(self.options.name, client_host)

    def _turn_away(self, accepted: Socket, wait_ms: int) -> None:
        """Close a connection that exceeds the per-IP rate after a delay, so that the client does not reconnect immediately."""
        self.refused_count += 1
        if self._turned_away_count >= TURNED_AWAY_MAX:
            accepted.close()
            return
        self._turned_away_count += 1

        def close() -> None:
            self._turned_away_count -= 1
            accepted.close()

        self._loop.call_later(min(wait_ms / 1000, TURNED_AWAY_S_MAX), close)

    def _on_transport_closed(self, transport: SocketTransport) -> None:
        del self._transports[transport]
        self.counter.closed(self.options.name, transport.connection.client_host)

    # Timeouts

    def _arm_sweep(self) -> None:
        limits = [limit for limit in (self.idle_ms_max, self.options.login_ms_max, self.options.request_ms_max) if limit >= 0]
        if not limits:
            return
        interval_ms = max(SWEEP_INTERVAL_MS_MIN, min(SWEEP_INTERVAL_MS_MAX, min(limits) // SWEEPS_PER_PERIOD))
        self._sweep_timer = self._loop.call_later(interval_ms / 1000, self._sweep)

    def _sweep(self) -> None:
        """Close connections that have timed out. Reads and writes only record the turn number; the clock is read here."""
        # Schedule the next sweep first, in case this one raises.
        self._arm_sweep()
        now_ms = self._clock.monotonic_ms()
        for transport, observed in list(self._transports.items()):
            if reason := self._idle(transport, observed, now_ms):
                transport.abort(reason)
            elif reason := self._unknown(transport, observed, now_ms) or self._sending_slowly(transport, observed, now_ms):
                transport.abort_over_limit(reason)

    def _idle(self, transport: SocketTransport, observed: _Observed, now_ms: int) -> str:
        if transport.last_active_turn != observed.active_turn or transport.is_waited_for:
            observed.active_turn = transport.last_active_turn
            observed.idle_since_ms = now_ms
        elif 0 <= self.idle_ms_max < now_ms - observed.idle_since_ms:
            return f"idle for longer than connections.max.idle.ms={self.idle_ms_max}"
        return ""

    def _unknown(self, transport: SocketTransport, observed: _Observed, now_ms: int) -> str:
        """Return the reason to close a connection that has not authenticated in time, or an empty string."""
        limit_ms = self.options.login_ms_max
        if not 0 <= limit_ms < now_ms - observed.opened_ms:
            return ""
        if observed.secured is not None and not observed.secured.is_secured:
            return f"the TLS handshake did not finish within odradek.login.max.ms={limit_ms}"
        if self.options.security_protocol.has_sasl and transport.connection.identity is observed.identity:
            return f"authentication did not finish within odradek.login.max.ms={limit_ms}"
        return ""

    def _sending_slowly(self, transport: SocketTransport, observed: _Observed, now_ms: int) -> str:
        """Return the reason to close a connection that has not completed its request in time, or an empty string."""
        connection = transport.connection
        if not connection.is_amid_frame or connection.frames_count != observed.frames_count:
            observed.frames_count = connection.frames_count
            observed.request_since_ms = now_ms
        elif 0 <= self.options.request_ms_max < now_ms - observed.request_since_ms:
            return f"a request was not fully received within odradek.request.max.ms={self.options.request_ms_max}"
        return ""


def _identify(connection: FrameConnection, principal_of: Callable[[bytes], str], tls: ssl.SSLObject) -> None:
    """Set the connection's principal from the client certificate, if there is one."""
    certificate = tls.getpeercert(binary_form=True)
    if certificate:
        connection.identity = connection.identity.authenticated_as(principal_of(certificate))


@lru_cache(maxsize=SHARED_HOSTS_MAX)
def _plain_host(host: str) -> str:
    """Convert an IPv4-mapped address to plain IPv4. The cache makes connections from one address share the string."""
    return host.removeprefix("::ffff:") if "." in host else host


def forget_hosts() -> None:
    """Clear the address cache. Each string was allocated among its connection's objects and pins their 1 MiB arena."""
    _plain_host.cache_clear()


def _reason(error: OSError) -> str:
    return "the address is already in use" if error.errno == errno.EADDRINUSE else str(error.strerror or error)
