"""The socket side: one send a turn, files by sendfile or by copy with the same bytes, order kept behind held responses."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import sys
from pathlib import Path

import pytest

from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.net.output import FileRange
from odradek.net.readiness import Callback
from odradek.net.socket_transport import (
    BUFFER_LOCK,
    CORK,
    FRONT_SIZE,
    HAS_BUFFER_LOCK,
    MSG_MORE,
    READ_SIZE_MAX,
    RECEIVE_SIZE,
    SocketTransport,
)
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses
from odradek.storage.tiered.reading.read_only_file import HeldRange
from tests.net.scripted_socket import ScriptedSocket, started
from tests.support.polling import TIMEOUT_S


class DiskFile:
    """A real file with the face of a log segment; `has_descriptor` false plays the in-memory file system."""

    def __init__(self, path: Path, *, has_descriptor: bool) -> None:
        self._descriptor = os.open(path, os.O_RDONLY)
        self._has_descriptor = has_descriptor

    def fileno(self) -> int | None:
        return self._descriptor if self._has_descriptor else None

    def pread(self, size: int, position: int) -> bytes:
        return os.pread(self._descriptor, size, position)

    def close(self) -> None:
        os.close(self._descriptor)


class Pair:
    """A transport of ours and the peer's end of the socket."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_frame: FrameHandler, *, uses_sendfile: bool = True, msg_more: int = MSG_MORE
    ) -> None:
        ours, self.peer = socket.socketpair()
        ours.setblocking(False)
        self.peer.setblocking(False)
        self.closed: list[SocketTransport] = []
        self.turn = Turn(loop.call_soon)
        self.transport = SocketTransport(
            loop, ours, self.turn, memoryview(bytearray(RECEIVE_SIZE)), self.closed.append, uses_sendfile=uses_sendfile, msg_more=msg_more
        )
        self.connection = started(self.transport, on_frame)


def framed(body: bytes) -> bytes:
    return len(body).to_bytes(4, "big") + body


async def read_exactly(peer: socket.socket, size: int) -> bytes:
    loop = asyncio.get_running_loop()
    received = bytearray()
    async with asyncio.timeout(TIMEOUT_S):
        while len(received) < size:
            received += await loop.sock_recv(peer, 1 << 16)
    return bytes(received)


@pytest.mark.parametrize(
    ("has_descriptor", "uses_sendfile", "msg_more"),
    [(True, True, MSG_MORE), (True, True, 0), (True, False, MSG_MORE), (False, True, MSG_MORE)],
)
def test_file_ranges_arrive_between_bytes_however_they_are_sent(
    tmp_path: Path, has_descriptor: bool, uses_sendfile: bool, msg_more: int
) -> None:
    """Linux has all three; what stands in for each elsewhere sends the same bytes."""
    content = os.urandom(3 << 20)
    (tmp_path / "segment").write_bytes(content)
    file = DiskFile(tmp_path / "segment", has_descriptor=has_descriptor)

    async def scenario() -> bytes:
        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            connection.send_pieces([b"head", FileRange(file, 100, len(content) - 100), b"middle", FileRange(file, 0, 10), b"tail"])

        pair = Pair(asyncio.get_running_loop(), respond, uses_sendfile=uses_sendfile, msg_more=msg_more)
        pair.peer.send(framed(b"fetch"))
        received = await read_exactly(pair.peer, 4 + len(content) - 100 + 6 + 10 + 4)
        pair.transport.abort("")
        pair.peer.close()
        return received

    assert asyncio.run(scenario()) == b"head" + content[100:] + b"middle" + content[:10] + b"tail"
    file.close()


@pytest.mark.skipif(not CORK, reason="only Linux has this option")
@pytest.mark.parametrize(("count", "size"), [(5, 100), (3, READ_SIZE_MAX + 1)])
def test_small_ranges_of_many_partitions_arrive_at_once_in_one_packet(tmp_path: Path, count: int, size: int) -> None:
    (tmp_path / "segment").write_bytes(b"r" * size)
    file = DiskFile(tmp_path / "segment", has_descriptor=True)
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as peer:
        ours, _ = server.accept()
        ours.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        turn = Turn(lambda callback: None)
        transport = SocketTransport(HandReadiness(), ours, turn, memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
        connection = started(transport, lambda connection, data, start, end: None)

        connection.send_pieces([*(piece for _ in range(count) for piece in (b"head", FileRange(file, 0, size))), b"tail"])
        turn.end()

        assert ours.getsockopt(socket.IPPROTO_TCP, CORK) == 0
        assert peer.recv(count * (4 + size) + 4, socket.MSG_WAITALL) == (b"head" + b"r" * size) * count + b"tail"
        assert data_packets_sent(ours) == 1
        transport.abort("")
    file.close()


def test_thousands_of_small_ranges_reach_a_slow_peer_in_order_and_few_of_them_wait_in_memory(tmp_path: Path) -> None:
    content = os.urandom(4_000_000)
    (tmp_path / "segment").write_bytes(content)
    file = DiskFile(tmp_path / "segment", has_descriptor=True)
    starts = range(0, len(content), 2_000)

    async def scenario() -> bytes:
        pair = Pair(asyncio.get_running_loop(), lambda connection, data, start, end: None)
        pair.connection.send_pieces([piece for start in starts for piece in (b"head", FileRange(file, start, 2_000))])
        received = b""
        for _ in range(len(starts) // 10):
            received += await read_exactly(pair.peer, min(20_040, len(starts) * 2_004 - len(received)))
            assert sum(len(piece) for piece in pair.connection.outgoing if isinstance(piece, bytes)) < 100_000
        pair.transport.abort("")
        pair.peer.close()
        return received

    assert asyncio.run(scenario()) == b"".join(b"head" + content[start : start + 2_000] for start in starts)
    file.close()


@pytest.mark.skipif(not HAS_BUFFER_LOCK, reason="only Linux has this option")
@pytest.mark.parametrize(("size", "uses_sendfile", "may_grow"), [(1 << 20, True, True), (64 << 10, True, False), (1 << 20, False, False)])
def test_buffers_of_the_system_may_grow_for_large_ranges_that_it_need_not_copy(
    tmp_path: Path, size: int, uses_sendfile: bool, may_grow: bool
) -> None:
    (tmp_path / "segment").write_bytes(bytes(size))
    file = DiskFile(tmp_path / "segment", has_descriptor=True)
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        ours, _ = server.accept()
        ours.setblocking(False)
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100 << 10)
        turn = Turn(lambda callback: None)
        transport = SocketTransport(
            HandReadiness(), ours, turn, memoryview(bytearray(1)), lambda transport: None, uses_sendfile=uses_sendfile
        )

        started(transport, lambda connection, data, start, end: None).send_pieces([b"head", FileRange(file, 0, size)])
        turn.end()

        assert (ours.getsockopt(socket.SOL_SOCKET, BUFFER_LOCK) == 0) == may_grow
        transport.abort("")
    file.close()


def data_packets_sent(connected: socket.socket) -> int:
    """`tcpi_data_segs_out` of Linux' `struct tcp_info`."""
    return int.from_bytes(connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 160)[156:160], sys.byteorder)


def test_responses_keep_the_order_of_the_requests_when_one_takes_longer() -> None:
    async def scenario() -> tuple[bytes, int]:
        helds = []

        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            body = data[start:end]
            if body == b"slow":
                helds.append(connection.hold())
            else:
                connection.send(body)

        pair = Pair(asyncio.get_running_loop(), respond)
        pair.peer.send(framed(b"first") + framed(b"slow") + framed(b"third"))
        early = await read_exactly(pair.peer, 5)
        waiting = len(pair.connection.outgoing)
        helds[0].fulfil([b"SLOW"])
        late = await read_exactly(pair.peer, 9)
        pair.transport.abort("")
        pair.peer.close()
        return early + late, waiting

    assert asyncio.run(scenario()) == (b"firstSLOWthird", 2)


def test_large_frames_are_read_into_their_own_buffer_and_served_in_order() -> None:
    async def scenario() -> list[int]:
        sizes: list[int] = []

        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            sizes.append(end - start)
            connection.send(b".")

        pair = Pair(asyncio.get_running_loop(), respond)
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(pair.peer, framed(bytes(10)) + framed(bytes(3 << 20)) + framed(bytes(7)))
        await read_exactly(pair.peer, 3)
        pair.transport.abort("")
        pair.peer.close()
        return sizes

    assert asyncio.run(scenario()) == [10, 3 << 20, 7]


def test_connection_ends_after_its_last_response_when_it_was_closed_by_the_handler() -> None:
    async def scenario() -> tuple[bytes, int]:
        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            connection.send(b"bye")
            connection.close("done")

        pair = Pair(asyncio.get_running_loop(), respond)
        loop = asyncio.get_running_loop()
        pair.peer.send(framed(b"x") + framed(b"ignored"))
        async with asyncio.timeout(TIMEOUT_S):
            received = await loop.sock_recv(pair.peer, 100)
            rest = await loop.sock_recv(pair.peer, 100)
        pair.peer.close()
        return received + rest, len(pair.closed)

    assert asyncio.run(scenario()) == (b"bye", 1)


class Waiting:
    """A request that waits for more; `held` is the slot of its response."""

    def __init__(self, connection: FrameConnection) -> None:
        self.connection = connection
        self.held = connection.hold()
        self.happened: list[str] = []
        connection.is_blocked = True
        connection.waiting_request = self

    def cancel(self) -> None:
        self.happened.append("cancelled")

    def hurry(self) -> None:
        self.happened.append("hurried")
        self.connection.waiting_request = None
        self.connection.is_blocked = False
        self.held.fulfil([b"all there is"])


def test_request_that_waits_is_hurried_when_its_peer_ends_and_leaves_no_connection_behind() -> None:
    """The peer may still read: then it has its response, and an orderly end."""

    async def scenario() -> tuple[list[str], bytes]:
        waiting: list[Waiting] = []
        pair = Pair(asyncio.get_running_loop(), lambda connection, data, start, end: waiting.append(Waiting(connection)))
        pair.peer.send(framed(b"x"))
        pair.peer.shutdown(socket.SHUT_WR)
        received = await read_exactly(pair.peer, len(b"all there is"))
        async with asyncio.timeout(TIMEOUT_S):
            while not pair.closed:
                await asyncio.sleep(0)
        pair.peer.close()
        return waiting[0].happened, received

    assert asyncio.run(scenario()) == (["hurried"], b"all there is")


def test_waiting_request_is_cancelled_when_its_connection_is_ended() -> None:
    async def scenario() -> list[str]:
        waiting: list[Waiting] = []
        pair = Pair(asyncio.get_running_loop(), lambda connection, data, start, end: waiting.append(Waiting(connection)))
        pair.peer.send(framed(b"x"))
        async with asyncio.timeout(TIMEOUT_S):
            while not waiting:
                await asyncio.sleep(0)
        pair.transport.abort("")
        pair.peer.close()
        return waiting[0].happened

    assert asyncio.run(scenario()) == ["cancelled"]


class HandReadiness:
    """Sockets are ready when the test says so."""

    def __init__(self) -> None:
        self.readers: dict[int, Callback] = {}
        self.writers: dict[int, Callback] = {}

    def add_reader(self, descriptor: int, callback: Callback, /) -> None:
        self.readers[descriptor] = callback

    def remove_reader(self, descriptor: int, /) -> None:
        self.readers.pop(descriptor, None)

    def add_writer(self, descriptor: int, callback: Callback, /) -> None:
        self.writers[descriptor] = callback

    def remove_writer(self, descriptor: int, /) -> None:
        self.writers.pop(descriptor, None)


class HandPair:
    """As `Pair`, without a loop. The peer takes nothing until it is asked to."""

    def __init__(self, on_frame: FrameHandler) -> None:
        ours, self.peer = socket.socketpair()
        ours.setblocking(False)
        self.peer.setblocking(False)
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        self.number = ours.fileno()
        self.readiness = HandReadiness()
        self.turn = Turn(lambda callback: None)
        self.transport = SocketTransport(self.readiness, ours, self.turn, memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
        self.connection = started(self.transport, on_frame)

    def ask(self, body: bytes) -> None:
        """A request comes in; its turn goes on."""
        self.peer.send(framed(body))
        self.readiness.readers[self.number]()

    def taken(self) -> bytes:
        """What the peer has got and not taken yet."""
        received = bytearray()
        while True:
            try:
                received += self.peer.recv(1 << 20)
            except BlockingIOError:
                return bytes(received)

    def close(self) -> None:
        self.transport.abort("")
        self.peer.close()


def test_no_response_leaves_before_the_end_of_its_turn_though_room_comes_for_an_earlier_one() -> None:
    """A socket can be readable and writable in one poll: what was just decided is not written yet, and may have to be taken back."""
    responses = {b"large": bytes(1 << 20), b"written?": b"yes"}
    pair = HandPair(lambda connection, data, start, end: connection.send(responses[data[start:end]]))
    queued_at_end: list[int] = []

    def take_back() -> None:
        outgoing = pair.connection.outgoing
        queued_at_end.append(outgoing.count(b"yes"))
        if b"yes" in outgoing:
            outgoing[outgoing.index(b"yes")] = b"no!"

    pair.turn.add_hook(take_back)
    pair.ask(b"large")
    pair.turn.end()
    assert pair.number in pair.readiness.writers, "the socket is full"
    received = pair.taken()

    pair.ask(b"written?")
    while (writer := pair.readiness.writers.get(pair.number)) is not None:
        writer()
        before_end = pair.taken()
        assert before_end == b"", "something left in the middle of a turn"
        pair.turn.end()
        received += pair.taken()
    pair.close()

    assert queued_at_end[:2] == [0, 1], "the response was still there when its turn ended"
    assert received == bytes(1 << 20) + b"no!"


class SlowSocket(ScriptedSocket):
    """Takes `step` bytes, then nothing until it is asked again; keeps what came, and what was shown to it."""

    def __init__(self, step: int) -> None:
        self.received = bytearray()
        self.shown: list[object] = []
        self._step = step
        self._is_full = False

    def recv_into(self, buffer: bytearray | memoryview, /) -> int:
        request = framed(b"large")
        buffer[: len(request)] = request
        return len(request)

    def send(self, data: bytes | memoryview, flags: int = 0, /) -> int:
        self._is_full = not self._is_full
        if not self._is_full:
            raise BlockingIOError
        self.shown.append(data.obj if isinstance(data, memoryview) else data)
        self.received += data[: self._step]
        return min(self._step, len(data))


def test_large_response_to_a_slow_peer_is_never_copied() -> None:
    """Each copy of the rest would cost as much as the response is large, and there is one for each piece that the socket takes."""
    response = os.urandom(1 << 20)
    readiness, turn, slow = HandReadiness(), Turn(lambda callback: None), SlowSocket(100_000)
    transport = SocketTransport(readiness, slow, turn, memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
    connection = started(transport, lambda connection, data, start, end: connection.send_pieces([b"head", b"er", response, b"tail"]))

    readiness.readers[5]()
    turn.end()
    while connection.outgoing:
        readiness.writers[5]()
        turn.end()

    assert bytes(slow.received) == b"header" + response + b"tail"
    assert [shown for shown in slow.shown if shown is not response] == [b"header", b"tail"]
    assert connection.outgoing_size == 0


def test_range_in_memory_is_sent_from_where_it_lies() -> None:
    """As what a remote store gave: in chunks that are as large as they came."""
    chunks = [os.urandom(size) for size in (300_000, 5, 450_000)]
    held = HeldRange([memoryview(chunk) for chunk in chunks])
    readiness, turn, slow = HandReadiness(), Turn(lambda callback: None), SlowSocket(100_000)
    transport = SocketTransport(readiness, slow, turn, memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
    connection = started(
        transport, lambda connection, data, start, end: connection.send_pieces([b"head", FileRange(held, 10, 749_990, held.view), b"tail"])
    )

    readiness.readers[5]()
    turn.end()
    while connection.outgoing:
        readiness.writers[5]()
        turn.end()

    assert bytes(slow.received) == b"head" + b"".join(chunks)[10:750_000] + b"tail"
    assert {id(shown) for shown in slow.shown if isinstance(shown, bytes) and len(shown) > 4} == {id(chunk) for chunk in chunks}
    assert connection.outgoing_size == 0


@pytest.mark.parametrize("has_descriptor", [True, False])
def test_range_without_descriptor_counts_as_memory_while_its_peer_takes_nothing(tmp_path: Path, has_descriptor: bool) -> None:
    """As what a remote store gave: a client that does not read it holds that much."""
    (tmp_path / "segment").write_bytes(bytes(1 << 20))
    file = DiskFile(tmp_path / "segment", has_descriptor=has_descriptor)
    pair = HandPair(lambda connection, data, start, end: connection.send_pieces([FileRange(file, 0, 1 << 20)]))
    pair.transport.unsent = UnsentResponses()
    pair.ask(b"large")
    pair.turn.end()

    assert pair.transport.unsent.size == (0 if has_descriptor else pair.connection.outgoing_size)
    assert pair.connection.outgoing_size > 0
    pair.close()
    file.close()


def test_peer_that_takes_a_large_response_slowly_is_active() -> None:
    pair = HandPair(lambda connection, data, start, end: connection.send(bytes(1 << 20)))
    pair.ask(b"large")
    pair.turn.end()
    active: list[int] = []
    for _ in range(3):
        pair.taken()
        pair.readiness.writers[pair.number]()
        pair.turn.end()
        active.append(pair.transport.last_active_turn)
    stuck = pair.transport.last_active_turn
    pair.readiness.writers[pair.number]()
    pair.turn.end()
    pair.close()

    assert active == [2, 3, 4]
    assert pair.transport.last_active_turn == stuck, "nothing was sent to a peer that takes nothing"


def test_file_is_read_and_sent_where_its_file_system_has_no_sendfile(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    content = os.urandom(1 << 20)
    (tmp_path / "segment").write_bytes(content)
    file = DiskFile(tmp_path / "segment", has_descriptor=True)
    asked: list[int] = []

    def refuse(out_descriptor: int, in_descriptor: int, position: int, size: int) -> int:
        asked.append(position)
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))

    monkeypatch.setattr(os, "sendfile", refuse)

    async def scenario() -> bytes:
        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            connection.send_pieces([b"head", FileRange(file, 0, len(content)), FileRange(file, 5, 10)])

        pair = Pair(asyncio.get_running_loop(), respond)
        pair.peer.send(framed(b"fetch"))
        received = await read_exactly(pair.peer, 4 + len(content) + 10)
        pair.transport.abort("")
        pair.peer.close()
        return received

    assert asyncio.run(scenario()) == b"head" + content + content[5:15]
    assert asked == [0], "it is asked once"
    file.close()


def test_peer_that_is_still_sending_gets_every_response_and_an_orderly_end_when_the_node_says_goodbye() -> None:
    """A plain close with bytes unread would reset the connection, and take away the response that the peer has not read yet."""

    async def scenario() -> tuple[list[bytes], bytes, bool, list[SocketTransport]]:
        frames: list[bytes] = []

        def respond(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
            frames.append(data[start:end])
            connection.send(b"response")

        pair = Pair(asyncio.get_running_loop(), respond)
        pair.peer.send(framed(b"before"))
        async with asyncio.timeout(TIMEOUT_S):
            while not frames:
                await asyncio.sleep(0)
        pair.transport.say_goodbye()
        pair.peer.send(framed(b"after"))
        received = await read_exactly(pair.peer, 6)
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(TIMEOUT_S):
            has_ended = await loop.sock_recv(pair.peer, 1) == b""
            is_early = bool(pair.closed)
            pair.peer.close()
            while not pair.closed:
                await asyncio.sleep(0)
        return frames, received, has_ended and not is_early, pair.closed

    frames, received, has_ended_in_order, closed = asyncio.run(scenario())

    assert frames == [b"before"]
    assert received == b"response"
    assert has_ended_in_order
    assert len(closed) == 1


@pytest.mark.parametrize("is_at_work", [True, False])
def test_goodbye_waits_for_peers_that_were_at_work_and_not_for_idle_ones(is_at_work: bool) -> None:
    """A client that is slow to notice the goodbye would send to a socket that is closed, and lose the responses that it has not read."""

    async def scenario() -> tuple[bool, bool]:
        pair = Pair(asyncio.get_running_loop(), lambda connection, data, start, end: connection.send(b"response"))
        pair.peer.send(framed(b"long ago"))
        await read_exactly(pair.peer, 6)
        pair.transport.prepare_goodbye()
        if is_at_work:
            pair.peer.send(framed(b"meanwhile"))
            await read_exactly(pair.peer, 6)
        pair.transport.say_goodbye()
        await asyncio.sleep(0)
        is_parting = pair.transport.is_parting
        pair.peer.close()
        async with asyncio.timeout(TIMEOUT_S):
            while not pair.closed:
                await asyncio.sleep(0)
        return is_parting, pair.transport.has_output

    assert asyncio.run(scenario()) == (is_at_work, False)


class UploadSocket(ScriptedSocket):
    """Has a hundred thousand bytes at each receive, and keeps what it is asked to set."""

    def __init__(self, stream: bytes, *, refuses: bool) -> None:
        self.stream = stream
        self.refuses = refuses
        self.options: list[tuple[int, int, int]] = []

    def setsockopt(self, level: int, name: int, value: int, /) -> None:
        self.options.append((level, name, value))
        if self.refuses:
            raise OSError(errno.ENOPROTOOPT, "Protocol not available")

    def recv_into(self, buffer: bytearray | memoryview, /) -> int:
        part, self.stream = self.stream[: min(len(buffer), 100_000)], self.stream[min(len(buffer), 100_000) :]
        buffer[: len(part)] = part
        return len(part)

    def send(self, data: bytes | memoryview, flags: int = 0, /) -> int:
        return len(data)


@pytest.mark.skipif(not HAS_BUFFER_LOCK, reason="only Linux has this option")
@pytest.mark.parametrize("refuses", [False, True])
@pytest.mark.parametrize(("sizes", "count"), [([50_000] * 8, 0), ([1_000_000] * 3, 1)])
def test_buffers_of_the_system_may_grow_with_the_first_large_frame(sizes: list[int], count: int, refuses: bool) -> None:
    upload = UploadSocket(b"".join(framed(bytes(size)) for size in sizes), refuses=refuses)
    received: list[int] = []
    readiness = HandReadiness()
    transport = SocketTransport(readiness, upload, Turn(lambda callback: None), memoryview(bytearray(RECEIVE_SIZE)), lambda transport: None)
    started(transport, lambda connection, data, start, end: received.append(end - start))
    while upload.stream:
        readiness.readers[upload.fileno()]()

    assert received == sizes
    assert upload.options == [(socket.SOL_SOCKET, BUFFER_LOCK, 0)] * count


def test_little_of_a_frame_behind_a_large_one_goes_through_the_shared_buffer() -> None:
    bodies = [b"a" * 1_000_000, b"b" * 1_000_000, b"c" * 10, b"d" * 50_000]
    upload = UploadSocket(b"".join(map(framed, bodies)), refuses=False)
    received: list[bytes] = []
    readiness = HandReadiness()
    shared = bytearray(RECEIVE_SIZE)
    transport = SocketTransport(readiness, upload, Turn(lambda callback: None), memoryview(shared), lambda transport: None)
    started(transport, lambda connection, data, start, end: received.append(data[start:end]))
    while upload.stream:
        readiness.readers[upload.fileno()]()
        assert shared.count(b"b") <= FRONT_SIZE

    assert received == bodies


def test_requests_behind_a_resumed_one_are_handled_before_the_end_of_input():
    """A worker's callback and the end of input can arrive in one poll. With acks=0, the client does not wait before it closes."""
    handled = []

    def hand_over(connection, data, start, end):
        handled.append(data[start:end])
        connection.is_blocked = True

    pair = HandPair(hand_over)
    pair.peer.send(b"".join(framed(b"%d" % number) for number in range(4)))
    pair.peer.close()
    for _ in range(10):
        pair.readiness.readers.get(pair.number, lambda: None)()
        pair.turn.end()
        pair.connection.unblock()

    assert handled == [b"0", b"1", b"2", b"3"]
    pair.close()
