"""The node's listeners and the connection limits that they share."""

from __future__ import annotations

import asyncio
import errno
import itertools
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from heapq import nsmallest

from odradek.base.clock import Clock
from odradek.base.errors import StartRefused
from odradek.broker.loopback import hosts_to_bind
from odradek.config.broker.contradictions import connections_per_address
from odradek.config.broker.listeners import Endpoint, broker_listeners, controller_listeners, inter_broker_listener_name, listeners
from odradek.config.broker.own_settings import LOGIN_MAX_MS, REQUEST_MAX_MS, UNSENT_RESPONSES_MAX_BYTES
from odradek.config.broker.table import (
    CONNECTIONS_MAX_IDLE_MS,
    CONTROLLER_LISTENER_NAMES,
    MAX_CONNECTION_CREATION_RATE,
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_IP,
    MAX_CONNECTIONS_PER_IP_OVERRIDES,
    QUEUED_MAX_REQUEST_BYTES,
    SASL_SERVER_MAX_RECEIVE_SIZE,
    SOCKET_LISTEN_BACKLOG_SIZE,
    SOCKET_RECEIVE_BUFFER_BYTES,
    SOCKET_REQUEST_MAX_BYTES,
    SOCKET_SEND_BUFFER_BYTES,
)
from odradek.config.settings import Settings
from odradek.net.addresses import number_of
from odradek.net.connection_limits import UNLIMITED, ConnectionCounter, ConnectionLimits, ListenerLimits
from odradek.net.frame_connection import WaitingRequest
from odradek.net.listener import FrameDispatcher, Listener, ListenerOptions, TlsPools, TlsTerms
from odradek.net.readiness import Readiness
from odradek.net.receive_budget import ReceiveBudget
from odradek.net.server_network import ServerNetwork
from odradek.net.socket_transport import RECEIVE_SIZE
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses
from odradek.security.quotas import AddressRates

log = logging.getLogger(__name__)

# One address may use at most a quarter of the file descriptors, half of which are reserved for files.
ADDRESS_PART = 4
# How long a stopping node waits for pending responses to be sent.
DRAIN_STEP_S = 0.01
DRAIN_STEPS_MAX = 50
# How long active clients get to read their last responses and close. On an unloaded machine, this takes milliseconds.
GOODBYE_STEPS_MAX = 500
# The overall limit, because steps can be slow on an overloaded machine.
GOODBYE_S_MAX = 10.0


class Server:
    """Binds the ports, accepts connections and closes them. A port refuses connections until `listen`."""

    def __init__(
        self,
        settings: Settings,
        loop: asyncio.AbstractEventLoop,
        turn: Turn,
        clock: Clock,
        network: ServerNetwork,
        readiness: Readiness,
        tls_of: Callable[[Endpoint], TlsTerms | None] | None = None,
        *,
        pools_of: Callable[[str], TlsPools],
        descriptors_max: int = UNLIMITED,
    ) -> None:
        """`descriptors_max` is the process's limit on open files and connections."""
        self._settings = settings
        self._loop = loop
        self._network = network
        self._addresses: dict[str, list[str]] = {}
        # Whatever the settings, one address cannot exhaust the file descriptors. A negative number means no limit.
        self._per_address_max = max(1, descriptors_max // ADDRESS_PART) if descriptors_max > 0 else UNLIMITED
        # Controller listeners have separate limits, so that clients cannot break up the quorum by exhausting theirs.
        self._counters = {is_controller: ConnectionCounter(ConnectionLimits()) for is_controller in (False, True)}
        for counter in self._counters.values():
            counter.on_excess = partial(self._close_excess, counter)
        controller_names = settings[CONTROLLER_LISTENER_NAMES]
        receive_buffer = bytearray(RECEIVE_SIZE)
        connection_ids = itertools.count(1)
        self._budgets = {is_controller: ReceiveBudget(settings[QUEUED_MAX_REQUEST_BYTES]) for is_controller in (False, True)}
        unsent = UnsentResponses(settings[UNSENT_RESPONSES_MAX_BYTES])
        self._listeners = [
            Listener(
                listener_options(settings, replace(endpoint, host=host)),
                loop=loop,
                turn=turn,
                clock=clock,
                counter=self._counters[endpoint.name in controller_names],
                network=network,
                readiness=readiness,
                receive_buffer=receive_buffer,
                budget=self._budgets[endpoint.name in controller_names],
                unsent=unsent,
                connection_ids=connection_ids,
                tls=None if tls_of is None else tls_of(endpoint),
                tls_pools=pools_of(endpoint.name) if endpoint.security_protocol.has_tls else None,
            )
            for endpoint in listeners(settings)
            for host in hosts_to_bind(endpoint.host)
        ]

    def bind(self) -> dict[str, int]:
        """Bind every listener, and return the ports by listener name.

        Raises:
            StartRefused: an address cannot be bound, or a host in a connection limit cannot be resolved. Bound sockets are closed.
        """
        self._look_up(limited_hosts(self._settings))
        self._limit(self._settings)
        ports: dict[str, int] = {}
        try:
            for listener in list(self._listeners):
                name = listener.options.name
                if name in ports:
                    self._bind_beside(listener, ports[name])
                else:
                    ports[name] = listener.bind()
        except BaseException:
            self.close()
            raise
        return ports

    def _bind_beside(self, listener: Listener, port: int) -> None:
        """Bind the other loopback address to the same port, unless this machine does not have it."""
        is_port_chosen = listener.options.port != 0
        listener.options = replace(listener.options, port=port)
        try:
            listener.bind()
        except StartRefused as refusal:
            if is_port_chosen and isinstance(refusal.__cause__, OSError) and refusal.__cause__.errno == errno.EADDRINUSE:
                raise
            self._listeners.remove(listener)

    def listen(self, *, for_controllers: bool) -> None:
        """Stop refusing connections on the listeners of the controller or on those of the broker.

        Raises:
            StartRefused: another process has taken a port.
        """
        for listener in self._of(for_controllers=for_controllers):
            listener.listen()

    def open(self, dispatcher: FrameDispatcher, *, for_controllers: bool) -> None:
        """Start accepting on the controller's or the broker's listeners, and pass their frames to `dispatcher`."""
        for listener in self._of(for_controllers=for_controllers):
            listener.open(dispatcher.handler_for(listener.options.name))

    def _of(self, *, for_controllers: bool) -> list[Listener]:
        """The listeners of the controller, or those of the broker."""
        names = self._settings[CONTROLLER_LISTENER_NAMES]
        return [listener for listener in self._listeners if (listener.options.name in names) == for_controllers]

    def configure(self, settings: Settings) -> None:
        """Apply changed connection limits, including to open connections."""
        self._settings = settings
        unknown = [host for host in limited_hosts(settings) if host not in self._addresses]
        self._addresses |= {host: [number] for host in unknown if (number := number_of(host)) is not None}
        self._limit(settings)
        names = [host for host in unknown if host not in self._addresses]
        if names:
            # DNS lookups can take seconds, so they run on a thread.
            self._loop.run_in_executor(None, self._look_up, names).add_done_callback(self._on_looked_up)

    def limit_addresses(self, rates: AddressRates) -> None:
        """Set the per-address connection rate limits of the broker's listeners. Controller listeners are not affected."""
        self._counters[False].limit_addresses(rates)

    def when_clients(self, count: int, then: Callable[[], None]) -> None:
        """Call `then` once, as soon as the broker's listeners have `count` connections."""
        self._counters[False].when_open(count, then)

    def _look_up(self, hosts: Iterable[str]) -> None:
        for host in hosts:
            try:
                self._addresses[host] = self._network.addresses_of(host)
            except OSError as error:
                raise StartRefused(
                    f"Invalid value {host} for configuration {MAX_CONNECTIONS_PER_IP_OVERRIDES.name}: cannot resolve the host name "
                    f"({error.strerror or error}); correct the name, or use the IP address"
                ) from error

    def _on_looked_up(self, looking: asyncio.Future[None]) -> None:
        error = None if looking.cancelled() else looking.exception()
        if error is not None:
            log.error(
                "connection limit cannot be applied",
                extra={"reason": str(error), "help": "correct the host name in max.connections.per.ip.overrides"},
            )
        self._limit(self._settings)

    def _limit(self, settings: Settings) -> None:
        for is_controller, counter in self._counters.items():
            limits = connection_limits(settings, self._addresses, is_controller=is_controller)
            counter.change_limits(
                replace(limits, connections_per_address_max=min(limits.connections_per_address_max, self._per_address_max))
            )

    def _close_excess(self, counter: ConnectionCounter) -> None:
        """Close the least recently active connections until the count is within the limit."""
        limits = counter.limits
        candidates = [
            transport
            for listener in self._listeners
            if listener.counter is counter and listener.options.name != limits.protected_listener
            for transport in listener.transports
        ]
        excess = counter.count - limits.connections_max
        for transport in nsmallest(excess, candidates, key=lambda candidate: candidate.last_active_turn):
            transport.abort_over_limit(f"more connections are open than {MAX_CONNECTIONS.name}={limits.connections_max} allows")

    def suspend(self, is_suspended: bool) -> None:
        """Stop or resume serving on the broker's listeners. The node keeps its part in the quorum."""
        for listener in self._of(for_controllers=False):
            listener.suspend(is_suspended)

    def on_no_descriptors(self, report: Callable[[OSError], None]) -> None:
        """Call `report` whenever a connection cannot be accepted because too many files are open."""
        for listener in self._listeners:
            listener.on_no_descriptors = report

    def watch_activity(self) -> None:
        """Make `say_goodbye` wait for the clients that send a request from now on."""
        for listener in self._of(for_controllers=False):
            listener.prepare_goodbye()

    def requests_count(self) -> int:
        """The requests that the open connections of the broker's listeners have sent."""
        return sum(transport.connection.frames_count for listener in self._of(for_controllers=False) for transport in listener.transports)

    def has_controller_connection(self, connection_id: int) -> bool:
        """Whether this connection to a controller listener is still open."""
        for listener in self._of(for_controllers=True):
            if any(transport.connection.connection_id == connection_id for transport in listener.transports):
                return True
        return False

    async def drain(self) -> None:
        """Stop accepting clients, and wait briefly for pending responses to be sent. The controller's listeners stay open."""
        listeners = self._of(for_controllers=False)
        for listener in listeners:
            listener.stop_accepting()
        for _ in range(DRAIN_STEPS_MAX):
            if not any(listener.has_output for listener in listeners):
                return
            await asyncio.sleep(DRAIN_STEP_S)

    def fall_silent(self, *, for_controllers: bool = False) -> None:
        """Stop reading requests on the broker's or the controller's listeners. Requests already read still get their responses."""
        for listener in self._of(for_controllers=for_controllers):
            if not for_controllers:
                listener.stop_accepting()
            listener.say_goodbye()

    async def say_goodbye(self, *, for_controllers: bool = False) -> None:
        """Like `fall_silent`, then wait for the outstanding responses to be delivered and close the remaining connections."""
        self.fall_silent(for_controllers=for_controllers)
        listeners = self._of(for_controllers=for_controllers)
        await until_parted(lambda: any(listener.is_parting for listener in listeners))
        for listener in listeners:
            listener.close()

    def close(self) -> None:
        """Close every connection and listener."""
        for listener in self._listeners:
            listener.close()

    def drop_unused_buffers(self) -> int:
        """As `ReceiveBudget.drop_unused`."""
        return sum(budget.drop_unused() for budget in self._budgets.values())

    def waiting_requests(self) -> list[WaitingRequest]:
        """The requests of all connections that are waiting for their response."""
        found = (transport.connection.waiting_request for listener in self._listeners for transport in listener.transports)
        return [request for request in found if request is not None]

    def connections_by_listener(self) -> dict[str, int]:
        """Return the number of open connections by listener name."""
        counts: dict[str, int] = {}
        for listener in self._listeners:
            counts[listener.options.name] = counts.get(listener.options.name, 0) + listener.connections_count
        return counts

    @property
    def connections_count(self) -> int:
        """The number of open connections on all listeners."""
        return sum(counter.count for counter in self._counters.values())


async def until_parted(is_parting: Callable[[], bool]) -> None:
    """Wait until clients have read their last responses, or until the time limit."""
    clock = asyncio.get_running_loop().time
    end_s = clock() + GOODBYE_S_MAX
    for _ in range(GOODBYE_STEPS_MAX):
        # Sleep at least once, so that data that was already in flight can arrive.
        await asyncio.sleep(DRAIN_STEP_S)
        if clock() > end_s or not is_parting():
            return


def listener_options(settings: Settings, endpoint: Endpoint) -> ListenerOptions:
    """Return a listener's options. Its own settings (`listener.name.<name>.`) override the node's."""
    return ListenerOptions(
        name=endpoint.name,
        host=endpoint.host,
        port=endpoint.port,
        backlog=settings[SOCKET_LISTEN_BACKLOG_SIZE],
        send_buffer_size=settings[SOCKET_SEND_BUFFER_BYTES],
        receive_buffer_size=settings[SOCKET_RECEIVE_BUFFER_BYTES],
        # Unauthenticated clients have a lower request size limit.
        frame_size_max=settings[SASL_SERVER_MAX_RECEIVE_SIZE]
        if endpoint.security_protocol.has_sasl
        else settings[SOCKET_REQUEST_MAX_BYTES],
        idle_ms_max=settings.of_listener(endpoint.name, CONNECTIONS_MAX_IDLE_MS),
        login_ms_max=settings[LOGIN_MAX_MS],
        request_ms_max=settings[REQUEST_MAX_MS],
        security_protocol=endpoint.security_protocol,
        is_for_controllers=endpoint.name in settings[CONTROLLER_LISTENER_NAMES],
    )


def connection_limits(settings: Settings, addresses: Mapping[str, Sequence[str]], *, is_controller: bool) -> ConnectionLimits:
    """Return the connection limits of the broker's or the controller's listeners. `addresses` maps host names to IP addresses."""
    endpoints = controller_listeners(settings) if is_controller else broker_listeners(settings)
    inter_broker = inter_broker_listener_name(settings)
    return ConnectionLimits(
        connections_max=settings[MAX_CONNECTIONS],
        connections_per_address_max=settings[MAX_CONNECTIONS_PER_IP],
        address_overrides={
            address: count
            for host, count in connections_per_address(settings[MAX_CONNECTIONS_PER_IP_OVERRIDES]).items()
            for address in addresses.get(host, ())
        },
        creations_per_second_max=settings[MAX_CONNECTION_CREATION_RATE],
        listeners={
            endpoint.name: ListenerLimits(
                connections_max=settings.of_listener(endpoint.name, MAX_CONNECTIONS),
                creations_per_second_max=settings.of_listener(endpoint.name, MAX_CONNECTION_CREATION_RATE),
            )
            for endpoint in endpoints
        },
        protected_listener=inter_broker if len(endpoints) > 1 and inter_broker in {endpoint.name for endpoint in endpoints} else None,
    )


def limited_hosts(settings: Settings) -> Iterable[str]:
    """Return the host names and IP addresses that have a connection limit override."""
    return connections_per_address(settings[MAX_CONNECTIONS_PER_IP_OVERRIDES])
