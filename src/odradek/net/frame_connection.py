"""One connection without a socket: bytes in, whole frames out to a handler, responses gathered in the order of the requests.

A frame is a 32-bit size and that many bytes. Small frames are handed over as a slice of what was received, without a copy; a frame
that is larger than one receive gets a buffer of its own, into which the transport reads directly. As in Kafka, one request
of a connection is in process at a time (`SocketServer.scala` mutes the channel): while `is_blocked`, received frames wait unparsed.

Limits: a frame of more than `frame_size_max` closes the connection; more than `OUTGOING_SIZE_MAX` bytes of responses that the peer has
not taken stop the parsing of further requests, and after `FRAMES_PER_TURN_MAX` it is the turn of others.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from io import BytesIO
from typing import Final, Protocol, final

from librt.strings import read_i32_be

from odradek.net.output import FileRange, HeldResponse, OutputPiece, SentMark
from odradek.net.receive_budget import ReceiveBudget
from odradek.security.client_identity import ClientIdentity, anonymous_client

FRAME_HEADER_SIZE: Final = 4
# Requests of one receive that are served before the responses must leave; metadata of a large cluster is half a megabyte.
OUTGOING_SIZE_MAX: Final = 4 << 20
# Requests of one connection that are decided in one turn. One read can take in six thousand small ones; all others would wait for them.
FRAMES_PER_TURN_MAX: Final = 64
# A frame of this size or more is read into a buffer of its own: gathering it from pieces would copy it once per piece.
OWN_BUFFER_SIZE_MIN: Final = 4 << 10
# That buffer has so many times the size of what has come of the frame, or twice that of the largest frame before: whoever only announces a
# hundred megabytes takes no memory. A frame of a megabyte has the whole of its buffer with the first receive, as a rule.
BUFFER_GROWTH: Final = 16
# Behind a frame of this size the next one is large too, as a rule.
LARGE_FRAME_SIZE_MIN: Final = 256 << 10
# Bytes that look like the start of another protocol, so that the log can say what was meant.
FOREIGN_GREETINGS: Final = (
    (b"\x16\x03", "TLS on a plaintext port"),
    (b"GET ", "HTTP"),
    (b"POST", "HTTP"),
    (b"PUT ", "HTTP"),
    (b"HEAD", "HTTP"),
    (b"SSH-", "SSH"),
)
# A view takes 300 bytes, and most connections never need one. This one is never released.
_NO_ROOM: Final = memoryview(b"")

FrameHandler = Callable[["FrameConnection", bytes, int, int], None]


class WaitingRequest(Protocol):
    """A request that waits for more than there is."""

    def cancel(self) -> None:
        """The connection is gone: nobody waits for the response any more."""
        ...

    def hurry(self) -> None:
        """Respond with what there is: the peer has ended its side, and may be gone."""
        ...


@final
class FrameConnection:
    """Parses frames, keeps responses in order, and knows when to stop doing either."""

    __slots__ = (
        "_budget",
        "_data",
        "_largest_size",
        "_own_buffer",
        "_own_filled",
        "_own_room",
        "_own_size",
        "_position",
        "client_host",
        "client_port",
        "close_reason",
        "connection_id",
        "dialled_host",
        "dialled_port",
        "frame_size_max",
        "frames_count",
        "handler",
        "identity",
        "is_behind_large",
        "is_blocked",
        "is_flush_due",
        "is_over_for_this_turn",
        "is_paused",
        "listener_name",
        "on_output",
        "outgoing",
        "outgoing_size",
        "waiting_request",
    )

    def __init__(
        self,
        handler: FrameHandler,
        *,
        connection_id: int,
        listener_name: str,
        client: tuple[str, int],
        dialled: tuple[str, int],
        frame_size_max: int,
        on_output: Callable[[], None],
        budget: ReceiveBudget | None = None,
        identity: ClientIdentity | None = None,
    ) -> None:
        self.connection_id = connection_id
        self.listener_name = listener_name
        self.client_host, self.client_port = client
        self.dialled_host, self.dialled_port = dialled
        # Who the peer is, by all that is known now; each request has what was known when it came.
        self.identity = identity or anonymous_client(self.client_host, listener_name)
        self.outgoing: list[OutputPiece] = []
        self.outgoing_size = 0
        # Whether `on_output` was called since the transport flushed last: the responses of one turn announce themselves once.
        self.is_flush_due = False
        self.is_blocked = False
        self.is_paused = False
        # Whether frames wait only because it is the turn of others.
        self.is_over_for_this_turn = False
        self.close_reason: str | None = None
        self.frames_count = 0
        self.on_output = on_output
        self.waiting_request: WaitingRequest | None = None
        # Both change when a client that had to log in has done so.
        self.handler = handler
        self.frame_size_max = frame_size_max
        self._budget = budget or ReceiveBudget()
        self._data = b""
        self._position = 0
        # The frame of `_own_size` bytes that is being received by itself, and the memory of its buffer, which may still have to grow.
        self._own_buffer: BytesIO | None = None
        self._own_room = _NO_ROOM
        self._own_size = 0
        self._own_filled = 0
        self._largest_size = 0
        # Whether nothing has come since a large frame. What is fed of the next one is copied twice, so the transport takes little of it.
        self.is_behind_large = False

    # Receiving

    def feed(self, data: bytes) -> None:
        """Take what was received; may call the handler any number of times."""
        self.is_behind_large = False
        if self._own_buffer is not None:
            data = self._feed_own_buffer(data)
        if self._position < len(self._data):
            data = self._data[self._position :] + data
        self._data = data
        self._position = 0
        self.process()

    def receive_view(self) -> memoryview | None:
        """Room for more of the large frame that is being received, for the transport to read into; None where there is none.

        Let go of it before the next call of this connection: the memory becomes the frame.
        """
        buffer = self._own_buffer
        if buffer is None:
            return None
        if self._own_filled == len(self._own_room):
            self._grow(buffer)
        return self._own_room[self._own_filled :]

    def received_into_view(self, size: int) -> None:
        """`size` bytes were read into `receive_view()`."""
        assert self._own_buffer is not None
        self._own_filled += size
        self._finish_own_buffer()

    def process(self) -> None:
        """Hand over whole frames until there is none, the handler blocks, too much waits to be sent, or others have their turn."""
        data = self._data
        end = len(data)
        frames_end = self.frames_count + FRAMES_PER_TURN_MAX
        while self.wants_more:
            start = self._position + FRAME_HEADER_SIZE
            if start > end:
                return
            size = int(read_i32_be(data, self._position))
            if size <= 0 or size > self.frame_size_max:
                self._refuse_size(size, data[self._position : start])
                return
            frame_end = start + size
            if frame_end > end:
                if size >= OWN_BUFFER_SIZE_MIN:
                    self._begin_own_buffer(size, start)
                return
            self._position = frame_end
            self.frames_count += 1
            self.handler(self, data, start, frame_end)
            if self.frames_count >= frames_end and frame_end < end:
                self.is_over_for_this_turn = True
                self.request_flush()

    def process_further(self) -> None:
        """A new turn: take up what the last one left."""
        self.is_over_for_this_turn = False
        self.process()

    @property
    def has_frames_waiting(self) -> bool:
        """Whether bytes were received that nobody has looked at."""
        return self._position < len(self._data)

    @property
    def wants_more(self) -> bool:
        """Whether it makes sense to read from the peer."""
        is_held_up = self.is_blocked or self.is_paused or self.is_over_for_this_turn or self.outgoing_size > OUTGOING_SIZE_MAX
        return self.close_reason is None and not is_held_up

    def _begin_own_buffer(self, size: int, start: int) -> None:
        if not self._budget.take(size):
            self.is_paused = True
            self._budget.wait(self.go_on)
            return
        received = memoryview(self._data)[start:]
        believed_size = max(OWN_BUFFER_SIZE_MIN, BUFFER_GROWTH * len(received), 2 * self._largest_size)
        self._own_buffer = self._budget.buffer_of(min(size, believed_size))
        self._own_room = self._own_buffer.getbuffer()
        self._own_room[: len(received)] = received
        self._own_size = size
        self._own_filled = len(received)
        self._data = b""
        self._position = 0

    def _grow(self, buffer: BytesIO) -> None:
        """Have more room behind what has come of the frame."""
        larger = self._budget.buffer_of(min(self._own_size, BUFFER_GROWTH * len(self._own_room)))
        room = larger.getbuffer()
        room[: self._own_filled] = self._own_room[: self._own_filled]
        self._own_room.release()
        self._budget.take_back(buffer)
        self._own_buffer = larger
        self._own_room = room

    @property
    def is_amid_frame(self) -> bool:
        """Whether the peer has sent the beginning of a request, and nothing but the rest is missing."""
        return self._own_buffer is not None or (self.has_frames_waiting and self.wants_more)

    def pause(self) -> None:
        """Take no further request until `go_on`: the client has to wait, or there is no room for what it sends."""
        self.is_paused = True

    def go_on(self) -> None:
        """Take requests again."""
        self.is_paused = False
        if self.close_reason is None:
            self.request_flush()

    def _feed_own_buffer(self, data: bytes) -> bytes:
        assert self._own_buffer is not None
        taken = min(len(data), self._own_size - self._own_filled)
        while self._own_filled + taken > len(self._own_room):
            self._grow(self._own_buffer)
        self._own_room[self._own_filled : self._own_filled + taken] = data[:taken]
        self._own_filled += taken
        self._finish_own_buffer()
        return data[taken:]

    def _finish_own_buffer(self) -> None:
        buffer = self._own_buffer
        if buffer is None or self._own_filled < self._own_size:
            return
        size = self._own_size
        self._own_buffer = None
        self._largest_size = max(self._largest_size, size)
        self.is_behind_large = size >= LARGE_FRAME_SIZE_MIN
        self.frames_count += 1
        self._own_room.release()
        frame = buffer.getvalue()
        self._budget.take_back(buffer)
        try:
            self.handler(self, frame, 0, size)
        finally:
            self._budget.give_back(size)

    def _refuse_size(self, size: int, greeting: bytes) -> None:
        for prefix, meaning in FOREIGN_GREETINGS:
            if greeting.startswith(prefix):
                self.close(f"the peer speaks {meaning}, not Kafka's protocol")
                return
        self.close(f"a frame of {size} bytes is not between 1 and socket.request.max.bytes={self.frame_size_max}")

    # Responses

    def request_flush(self) -> None:
        """There is something for the transport to do: to send, to go on reading, to close."""
        if not self.is_flush_due:
            self.is_flush_due = True
            self.on_output()

    def send(self, response: bytes) -> None:
        """Respond to the request in process."""
        self.outgoing.append(response)
        self.outgoing_size += len(response)
        self.request_flush()

    def send_pieces(self, pieces: Sequence[bytes | FileRange]) -> None:
        """Respond to the request in process with bytes and ranges of files."""
        for piece in pieces:
            self.outgoing.append(piece)
            self.outgoing_size += piece.size if isinstance(piece, FileRange) else len(piece)
        self.request_flush()

    def when_sent(self, on_sent: Callable[[], None]) -> None:
        """Call `on_sent` when all responses that are queued until now have left."""
        self.outgoing.append(SentMark(on_sent))
        self.request_flush()

    def hold(self) -> HeldResponse:
        """Keep the slot of a response that comes later. Does not block: set `is_blocked` where the next request must wait."""
        held = HeldResponse(self.request_flush)
        self.outgoing.append(held)
        return held

    def unblock(self) -> None:
        """The request in process is done; the frames that wait are taken up when the connection flushes."""
        self.is_blocked = False
        self.request_flush()

    def close(self, reason: str) -> None:
        """End the connection after what can be sent has been sent. The first reason counts."""
        if self.close_reason is None:
            self.close_reason = reason
            self.request_flush()

    def hurry(self) -> None:
        """The peer has ended its side: what waits for more than there is has waited long enough."""
        if self.waiting_request is not None:
            self.waiting_request.hurry()

    def closed(self) -> None:
        """The transport is gone: whoever waits for this connection is notified.

        It lets go of all that refers back to it, so that its memory, and the files that it was to send, need not wait for a collection.
        """
        if self.close_reason is None:
            self.close_reason = ""
        self.on_output = _nothing_to_send
        self.handler = _nothing_to_decide
        # A response of this turn may still be looked for by its bytes (`broker.produce.queued_response`).
        self.outgoing = [piece for piece in self.outgoing if isinstance(piece, bytes)]
        if self._own_buffer is not None:
            self._budget.give_back(self._own_size)
            self._own_buffer = None
            self._own_room.release()
        if self.waiting_request is not None:
            waiting, self.waiting_request = self.waiting_request, None
            waiting.cancel()


def _nothing_to_send() -> None:
    return


def _nothing_to_decide(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
    return
