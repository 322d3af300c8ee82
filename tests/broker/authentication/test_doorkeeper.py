"""Logins on a connection: who is in, for how long, and what a failure costs."""

from __future__ import annotations

from collections.abc import Callable

from odradek.base.clock import ManualClock
from odradek.broker.authentication.sasl_gate import Doorkeeper, LoginRules
from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.protocol.messages.metadata import MetadataRequest
from odradek.security.sasl.plain import PlainExchange
from tests.security.sasl.login_dialogue import authenticate, handshake, request

ANNA = b"\0anna\0secret"
ANYTHING = request(MetadataRequest(), 12)


class Served:
    """A dispatcher that notes who asks."""

    def __init__(self) -> None:
        self.principals: list[str] = []

    def handler_for(self, listener_name: str) -> FrameHandler:
        return lambda connection, data, start, end: self.principals.append(connection.identity.principal)


class Door:
    """A connection to a listener with logins."""

    def __init__(self, session_ms_max: int = 0, mechanisms=None) -> None:
        self.clock = ManualClock()
        self.served = Served()
        self.later: list[tuple[float, Callable[[], None]]] = []
        rules = LoginRules(
            mechanisms=mechanisms or {"PLAIN": lambda: PlainExchange({"anna": "secret"})},
            session_ms_max={"PLAIN": session_ms_max} if session_ms_max else {},
            failure_delay_ms=200,
            frame_size_max=9_999,
        )
        keeper = Doorkeeper(self.served, lambda _: rules, self.clock, lambda delay_s, call: self.later.append((delay_s, call)))
        self.connection = FrameConnection(
            keeper.handler_for("INSIDE"),
            connection_id=1,
            listener_name="INSIDE",
            client=("10.0.0.9", 50_000),
            dialled=("127.0.0.1", 9092),
            frame_size_max=500,
            on_output=lambda: None,
        )

    def send(self, *frames: bytes) -> None:
        self.connection.feed(b"".join(len(frame).to_bytes(4, "big") + frame for frame in frames))


def test_requests_are_served_in_the_name_of_the_user_when_it_has_logged_in() -> None:
    door = Door()

    door.send(handshake("PLAIN"), authenticate(ANNA), ANYTHING)

    assert door.served.principals == ["User:anna"]
    assert door.connection.frame_size_max == 9_999


def test_nothing_is_served_when_the_login_failed() -> None:
    door = Door()

    door.send(handshake("PLAIN"), authenticate(b"\0anna\0wrong"), ANYTHING)

    assert (door.served.principals, len(door.connection.outgoing), door.connection.close_reason) == ([], 1, None)
    ((delay_s, end),) = door.later
    end()
    assert (delay_s, len(door.connection.outgoing)) == (0.2, 2)
    assert "authentication of 'anna' with PLAIN failed" in str(door.connection.close_reason)


def test_connection_ends_when_its_session_is_over() -> None:
    door = Door(session_ms_max=60_000)
    door.send(handshake("PLAIN"), authenticate(ANNA), ANYTHING)

    door.clock.advance(60_001)
    door.send(ANYTHING)

    assert door.served.principals == ["User:anna"]
    assert "the session of User:anna expired" in str(door.connection.close_reason)


def test_session_goes_on_when_the_client_logs_in_again() -> None:
    door = Door(session_ms_max=60_000)
    door.send(handshake("PLAIN"), authenticate(ANNA))
    door.clock.advance(50_000)

    door.send(handshake("PLAIN"), authenticate(ANNA))
    door.clock.advance(50_000)
    door.send(ANYTHING)

    assert (door.served.principals, door.connection.close_reason) == (["User:anna"], None)
