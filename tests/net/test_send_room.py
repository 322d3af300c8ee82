"""A socket that was full of what lies in memory gets more room, as long as not too many have it."""

from __future__ import annotations

import socket

import pytest

from odradek.net import send_room
from odradek.net.output import FileRange
from odradek.net.send_room import ROOM_BYTES, SOCKETS_MAX
from odradek.net.socket_transport import RECEIVE_SIZE, SocketTransport
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses
from odradek.storage.tiered.reading.read_only_file import HeldRange
from tests.net.scripted_socket import ScriptedSocket, started
from tests.net.test_socket_transport import HandReadiness

USUAL_BYTES = 1_000
RESPONSE_BYTES = 10 * USUAL_BYTES


class SmallSocket(ScriptedSocket):
    """Takes little until it is given room."""

    def __init__(self) -> None:
        self.free_bytes = USUAL_BYTES
        self.taken_bytes = 0

    def setsockopt(self, level: int, name: int, value: int, /) -> None:
        assert (level, name, value) == (socket.SOL_SOCKET, socket.SO_SNDBUF, ROOM_BYTES)
        self.free_bytes += value

    def recv_into(self, buffer: bytearray | memoryview, /) -> int:
        raise BlockingIOError

    def send(self, data: bytes | memoryview, flags: int = 0, /) -> int:
        if not self.free_bytes:
            raise BlockingIOError
        size = min(len(data), self.free_bytes)
        self.free_bytes -= size
        self.taken_bytes += size
        return size


def responding(unsent: UnsentResponses) -> tuple[SocketTransport, SmallSocket]:
    """A transport that has sent what it can of a response from memory."""
    small = SmallSocket()
    turn = Turn(lambda callback: None)
    transport = SocketTransport(HandReadiness(), small, turn, memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
    transport.unsent = unsent
    connection = started(transport, lambda connection, data, start, end: None)
    held = HeldRange([memoryview(bytes(RESPONSE_BYTES))])
    connection.send_pieces([FileRange(held, 0, RESPONSE_BYTES, held.view)])
    turn.end()
    return transport, small


def test_socket_takes_a_whole_response_from_memory_if_the_system_grants_the_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(send_room, "is_granted", lambda: True)
    assert responding(UnsentResponses())[1].taken_bytes == RESPONSE_BYTES

    monkeypatch.setattr(send_room, "is_granted", lambda: False)
    assert responding(UnsentResponses())[1].taken_bytes == USUAL_BYTES


def test_only_some_sockets_have_more_room_and_give_it_back_at_their_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(send_room, "is_granted", lambda: True)
    unsent = UnsentResponses()
    first, *others = (responding(unsent)[0] for _ in range(SOCKETS_MAX))

    late, small = responding(unsent)
    assert small.taken_bytes == USUAL_BYTES
    late.abort("")
    assert responding(unsent)[1].taken_bytes == USUAL_BYTES, "one without room has none to give back"
    first.abort("")
    assert responding(unsent)[1].taken_bytes == RESPONSE_BYTES
    assert len(others) == SOCKETS_MAX - 1
