"""The client side of SASL between nodes: this node's credentials, and the frames that authenticate one connection."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, ProtocolViolation, SettingError
from odradek.broker.authentication.login_modules import jaas_name, login_options
from odradek.config.broker.table import SASL_KERBEROS_SERVICE_NAME
from odradek.config.settings import Settings
from odradek.net.sasl_session import SaslFrames
from odradek.protocol.headers import RequestHeader, encode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from odradek.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from odradek.security.sasl.proofs import Dialogue, plain, scram
from odradek.security.sasl.scram_credential import DIGEST_BY_MECHANISM

HANDSHAKE_VERSION: Final = 1
AUTHENTICATE_VERSION: Final = 1
# After the correlation id.
BODY_POSITION: Final = 4
# Brokers accept at most one re-authentication per second.
RENEWAL_MS_MIN: Final = 1_050


@dataclass(frozen=True, slots=True)
class NodeLogin:
    """How this node authenticates to other nodes."""

    mechanism: str
    # Takes the host of the other node.
    begin: Callable[[str], Dialogue]
    # Whether the first message may block on a third party, such as a Kerberos KDC.
    is_slow: bool = False


@final
class NodeSession:
    """Authenticates one connection, each time with the current credentials (`net.sasl_session.SaslSession`)."""

    __slots__ = ("_clock", "_host", "_login_now", "renew_at_ms")

    def __init__(self, login_now: Callable[[], NodeLogin], host: str, clock: Clock) -> None:
        self._login_now = login_now
        self._host = host
        self._clock = clock
        # Monotonic time; None if the session never expires.
        self.renew_at_ms: int | None = None

    def is_due(self) -> bool:
        return self.renew_at_ms is not None and self._clock.monotonic_ms() >= self.renew_at_ms

    async def authentication(self) -> SaslFrames:
        login = self._login_now()
        dialogue = login.begin(self._host)
        message = await asyncio.get_running_loop().run_in_executor(None, next, dialogue) if login.is_slow else next(dialogue)
        return self._frames(login.mechanism, dialogue, message)

    def _frames(self, mechanism: str, dialogue: Dialogue, message: bytes) -> SaslFrames:
        body = yield _framed(SaslHandshakeRequest(mechanism=mechanism), HANDSHAKE_VERSION)
        handshake, _ = SaslHandshakeResponse.decode(body, BODY_POSITION, HANDSHAKE_VERSION)
        if handshake.error_code != ErrorCode.NONE:
            raise ProtocolViolation(f"the peer does not support {mechanism}; it offers {', '.join(handshake.mechanisms) or 'nothing'}")
        while True:
            body = yield _framed(SaslAuthenticateRequest(auth_bytes=message), AUTHENTICATE_VERSION)
            response, _ = SaslAuthenticateResponse.decode(body, BODY_POSITION, AUTHENTICATE_VERSION)
            if response.error_code != ErrorCode.NONE:
                raise ProtocolViolation(response.error_message or ErrorCode(response.error_code).name)
            try:
                message = dialogue.send(response.auth_bytes)
            except StopIteration:
                break
        # Half the lifetime leaves time for a fetch that waits at the leader.
        lifetime_ms = response.session_lifetime_ms
        self.renew_at_ms = self._clock.monotonic_ms() + max(lifetime_ms // 2, RENEWAL_MS_MIN) if lifetime_ms > 0 else None


def node_login(settings: Settings, listener_name: str, mechanism: str) -> NodeLogin:
    """Raises SettingError if the mechanism is not supported, or the user name or password is missing."""
    if mechanism == "GSSAPI":
        options = login_options(settings, listener_name, mechanism)
        service = settings.of_listener(listener_name, SASL_KERBEROS_SERVICE_NAME, mechanism)
        return NodeLogin(mechanism, partial(_kerberos, options, service), is_slow=True)
    if mechanism != "PLAIN" and mechanism not in DIGEST_BY_MECHANISM:
        raise SettingError(
            f"Nodes cannot authenticate to each other with {mechanism}; choose from PLAIN, {', '.join(DIGEST_BY_MECHANISM)}, GSSAPI"
        )
    user, password = node_credentials(settings, listener_name, mechanism)
    if mechanism == "PLAIN":
        return NodeLogin(mechanism, lambda host: plain(user, password))
    return NodeLogin(mechanism, lambda host: scram(mechanism, user, password))


def _kerberos(options: Mapping[str, str], service: str | None, host: str) -> Dialogue:
    from odradek.net.kerberos import SERVICE_DEFAULT, SERVICE_OPTION, Keytab, ask_in
    from odradek.security.sasl.kerberos import tickets

    try:
        context = ask_in(service or options.get(SERVICE_OPTION, SERVICE_DEFAULT), host, Keytab.named_in(options))
    except Misuse as error:
        raise ProtocolViolation(str(error)) from error
    yield from tickets(context)


def node_credentials(settings: Settings, listener_name: str, mechanism: str) -> tuple[str, str]:
    """Return this node's user name and password. Raises SettingError if either is missing."""
    options = login_options(settings, listener_name, mechanism)
    user, password = options.get("username"), options.get("password")
    if user is None or password is None:
        name = jaas_name(listener_name, mechanism)
        raise SettingError(f"This node authenticates to other nodes on listener {listener_name}: {name} needs a username and password")
    return user, password


def _framed(request: Message, version: int) -> bytes:
    out = bytearray(4)
    encode_request_header(out, RequestHeader(request.API_KEY, version, 0, "node"))
    request.encode(out, version)
    out[:4] = (len(out) - 4).to_bytes(4, "big")
    return bytes(out)
