"""Connections from this node to listeners of other nodes that require TLS or SASL. They are ready for requests when they are returned.

There is one network for controllers and one for brokers, because a cluster may secure them differently. New connections use renewed
certificates and changed credentials. Callers retry silently, so authentication failures are logged here.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.errors import ProtocolViolation, SettingError
from odradek.broker.authentication.node_login import NodeLogin, NodeSession, node_login
from odradek.broker.authentication.tls_contexts import TlsContexts, dialling_context
from odradek.config.broker.listeners import SecurityProtocol, inter_broker_listener_name, security_protocols
from odradek.config.broker.table import CONTROLLER_LISTENER_NAMES, SASL_MECHANISM_CONTROLLER_PROTOCOL, SASL_MECHANISM_INTER_BROKER_PROTOCOL
from odradek.config.settings import Settings
from odradek.net.frame_exchange import FrameExchange
from odradek.net.network import Network, Socket
from odradek.net.readiness import Readiness
from odradek.net.sasl_session import SaslSession
from odradek.net.tls_refusal import TlsFailure
from odradek.net.tls_stream import TlsStream
from odradek.net.turn import Turn

log = logging.getLogger(__name__)

FAILURE_LOG_INTERVAL_MS: Final = 60_000

# Returns the name of the other nodes' listener, and the SASL mechanism to use there.
Target = Callable[[Settings], tuple[str, str]]


@final
class SecuredNetwork:
    """Adds TLS, SASL or both to each connection of `network`."""

    def __init__(self, network: Network, readiness: Readiness, settings_now: Callable[[], Settings], target: Target, clock: Clock) -> None:
        """Raises SettingError if the certificates or credentials are missing or unusable."""
        self._network = network
        self._readiness = readiness
        self._settings_now = settings_now
        self._target = target
        self._clock = clock
        self._settings = settings_now()
        self._listener_name, _ = target(self._settings)
        self.contexts: TlsContexts | None = None
        if _protocol(self._settings, target).has_tls:
            self.contexts = TlsContexts(settings_now, clock, dialling_context)
            self.contexts.context_of(self._listener_name)
        self._login = _login(self._settings, target)
        self._failure_logged_ms: dict[str, int] = {}

    def listen(self, host: str, port: int, *, backlog: int) -> Socket:
        return self._network.listen(host, port, backlog=backlog)

    def addresses_of(self, host: str) -> list[str]:
        return self._network.addresses_of(host)

    def readiness(self, loop: asyncio.AbstractEventLoop, turn: Turn) -> Readiness:
        return self._network.readiness(loop, turn)

    async def connect(self, host: str, port: int, *, verifies_name: bool = False) -> Socket:
        """Like `Network.connect`. Also raises OSError, with the reason, if either side rejects the other."""
        connected, _ = await self.connect_with_session(host, port)
        return connected

    async def connect_with_session(self, host: str, port: int) -> tuple[Socket, SaslSession | None]:
        """Like `connect`, for callers that re-authenticate."""
        context = None if self.contexts is None else self.contexts.context_of(self._listener_name)
        connected = await self._network.connect(host, port, verifies_name=context is not None and context.check_hostname)
        session = NodeSession(self._login_now, host, self._clock)
        try:
            if context is not None:
                connected = await self._secured(connected, context, host)
            if self._login is not None:
                await FrameExchange(connected).authenticate(session)
        except (ProtocolViolation, TlsFailure) as failure:
            connected.close()
            self._log_failure(f"{host}:{port}", str(failure))
            raise ConnectionError(f"authentication with {host}:{port} failed: {failure}") from failure
        except BaseException:
            connected.close()
            raise
        return connected, None if session.renew_at_ms is None else session

    def _login_now(self) -> NodeLogin:
        settings = self._settings_now()
        if settings is not self._settings:
            self._settings = settings
            try:
                self._login = _login(settings, self._target)
            except SettingError as error:
                log.error(
                    "new inter-node credentials are invalid; keeping the previous ones",
                    extra={
                        "reason": str(error),
                        "help": "correct the dynamic settings; the previous ones apply only until the node restarts",
                    },
                )
        assert self._login is not None, "a listener's security protocol cannot change while the node runs"
        return self._login

    def _log_failure(self, address: str, reason: str) -> None:
        now_ms = self._clock.monotonic_ms()
        self._failure_logged_ms = {one: ms for one, ms in self._failure_logged_ms.items() if now_ms - ms < FAILURE_LOG_INTERVAL_MS}
        if address not in self._failure_logged_ms:
            self._failure_logged_ms[address] = now_ms
            extra = {"address": address, "listener": self._listener_name, "reason": reason}
            log.warning(
                "authentication with another node failed", extra={**extra, "help": "check the certificates and credentials of both nodes"}
            )

    async def _secured(self, plain_socket: Socket, context: ssl.SSLContext, host: str) -> TlsStream:
        loop = asyncio.get_running_loop()
        stream = TlsStream(plain_socket, context, self._readiness, loop.call_soon, is_server=False, server_host=host)
        while not stream.shake_hands():
            ready = asyncio.Event()
            loop.add_reader(plain_socket.fileno(), ready.set)
            try:
                await ready.wait()
            finally:
                loop.remove_reader(plain_socket.fileno())
        return stream


def node_networks(network: Network, readiness: Readiness, settings_now: Callable[[], Settings], clock: Clock) -> tuple[Network, Network]:
    """Return the networks for connections to controllers and to brokers.

    Raises:
        SettingError: the certificates or credentials for their listeners are missing or unusable.
    """

    def network_to(target: Target) -> Network:
        is_open = _protocol(settings_now(), target) is SecurityProtocol.PLAINTEXT
        return network if is_open else SecuredNetwork(network, readiness, settings_now, target, clock)

    return network_to(_controllers), network_to(_brokers)


def check_node_networks(settings: Settings) -> None:
    """Raises SettingError if this node could not connect to others with `settings`."""
    for target in (_controllers, _brokers):
        if _protocol(settings, target).has_tls:
            dialling_context(settings, target(settings)[0])
        _login(settings, target)


def _controllers(settings: Settings) -> tuple[str, str]:
    return next(iter(settings[CONTROLLER_LISTENER_NAMES]), ""), settings[SASL_MECHANISM_CONTROLLER_PROTOCOL]


def _brokers(settings: Settings) -> tuple[str, str]:
    return inter_broker_listener_name(settings), settings[SASL_MECHANISM_INTER_BROKER_PROTOCOL]


def _protocol(settings: Settings, target: Target) -> SecurityProtocol:
    return security_protocols(settings).get(target(settings)[0], SecurityProtocol.PLAINTEXT)


def _login(settings: Settings, target: Target) -> NodeLogin | None:
    listener_name, mechanism = target(settings)
    return node_login(settings, listener_name, mechanism.upper()) if _protocol(settings, target).has_sasl else None
