"""The socket-independent part of a connection: splits bytes into frames for a handler, and queues responses in request order.

A frame is an int32 size followed by that many bytes. Small frames are passed as a range of the received data, without a copy. A frame that
spans several reads gets a dedicated buffer, which the transport reads into directly. As in Kafka, a connection has one request in progress
at a time (`SocketServer.scala` mutes the channel): while `is_blocked`, received frames stay unparsed.

Limits: a frame larger than `frame_size_max` closes the connection. Parsing pauses while more than `OUTGOING_SIZE_MAX` bytes of responses
are unsent, and yields to other connections after `FRAMES_PER_TURN_MAX` frames. A frame whose lane has no time left in this turn waits
in the queue of the `scheduler`, and nothing more is read or parsed meanwhile.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from io import BytesIO
from typing import Final, Protocol, final

from librt.strings import read_i16_be, read_i32_be

from odradek.net.lanes import CLIENT_LANES, OTHER
from odradek.net.output import FileRange, HeldResponse, OutputPiece, SentMark
from odradek.net.receive_budget import ReceiveBudget
from odradek.net.scheduler import Lane, RequestOrigin, Scheduler
from odradek.protocol.apis import API_BY_KEY
from odradek.security.client_identity import ClientIdentity, anonymous_client
from odradek.wire.frame_cursor import CLIENT_ID_POSITION

FRAME_HEADER_SIZE: Final = 4
# Unsent response bytes above which no more requests are parsed. A large cluster's Metadata response is half a megabyte.
OUTGOING_SIZE_MAX: Final = 4 << 20
# Maximum requests per connection and turn. One read can contain six thousand small requests, which would delay all other connections.
FRAMES_PER_TURN_MAX: Final = 64
# An incomplete frame of at least this size gets a dedicated buffer, because concatenation would copy it once per read.
OWN_BUFFER_SIZE_MIN: Final = 4 << 10
# The buffer is this many times the bytes received so far, or twice the largest earlier frame, so that merely announcing 100 MB allocates
# almost nothing. A 1 MB frame usually gets its full buffer on the first read.
BUFFER_GROWTH: Final = 16
# A frame of this size is usually followed by another large frame.
LARGE_FRAME_SIZE_MIN: Final = 256 << 10
# The first bytes of other protocols, so that the log can name the protocol that a client used by mistake.
FOREIGN_GREETINGS: Final = (
    (b"\x16\x03", "TLS on a plaintext port"),
    (b"GET ", "HTTP"),
    (b"POST", "HTTP"),
    (b"PUT ", "HTTP"),
    (b"HEAD", "HTTP"),
    (b"SSH-", "SSH"),
)
# A shared placeholder that is never released. A view takes 300 bytes, and most connections never need one.
_NO_ROOM: Final = memoryview(b"")

FrameHandler = Callable[["FrameConnection", bytes, int, int], None]
# Receives the API key and the code of an error in a response. Produce and Fetch add the topic, if the node hosts the partition.
ErrorListener = Callable[[int, int, "str | None"], None]


class WaitingRequest(Protocol):
    """A parked request, such as a fetch that is waiting for data."""

    def cancel(self) -> None:
        """Abandon the request, because the connection has closed."""
        ...

    def hurry(self) -> None:
        """Respond with the available data, because the peer has half-closed the connection and may be gone."""
        ...


class Closable(Protocol):
    def close(self) -> None: ...


@final
class FrameConnection:
    """Parses frames and keeps responses in order, with backpressure."""

    __slots__ = (
        "_data",
        "_is_queued",
        "_largest_size",
        "_own_buffer",
        "_own_filled",
        "_own_room",
        "_own_size",
        "_position",
        "budget",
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
        "implicit_session",
        "is_behind_large",
        "is_blocked",
        "is_flush_due",
        "is_over_for_this_turn",
        "is_paused",
        "lanes",
        "listener_name",
        "on_closed",
        "on_error",
        "on_output",
        "outgoing",
        "outgoing_size",
        "read_started_ns",
        "scheduler",
        "task_time_s",
        "waiting_request",
        "worker_ns",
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
        scheduler: Scheduler | None = None,
        lanes: bytes = CLIENT_LANES,
    ) -> None:
        """Without a `scheduler`, no frame waits for a time budget."""
        self.scheduler = scheduler
        self.lanes = lanes
        self._is_queued = False
        # The total time for which this connection's requests ran on the loop after their handler had returned. Quotas count it.
        self.task_time_s = 0.0
        self.connection_id = connection_id
        self.listener_name = listener_name
        self.client_host, self.client_port = client
        self.dialled_host, self.dialled_port = dialled
        # The peer's current identity. Each request uses the identity at the time of its arrival.
        self.identity = identity or anonymous_client(self.client_host, listener_name)
        self.outgoing: list[OutputPiece] = []
        self.outgoing_size = 0
        # Whether `on_output` was called since the last flush, so that it is called only once per turn.
        self.is_flush_due = False
        self.is_blocked = False
        self.is_paused = False
        # Whether frames are waiting only because of `FRAMES_PER_TURN_MAX`.
        self.is_over_for_this_turn = False
        self.close_reason: str | None = None
        self.frames_count = 0
        # The performance counter before the latest socket read. Updated only while `Turn.is_timing_reads` is set.
        self.read_started_ns = 0
        # The CPU time that a worker spent on the previous request, until a quota has been charged for it.
        self.worker_ns = 0
        self.on_output = on_output
        self.waiting_request: WaitingRequest | None = None
        # Called once after the transport has closed. Share sessions end with their connection.
        self.on_closed: Callable[[FrameConnection], None] | None = None
        # What the fetch path remembers of a consumer that has no fetch session.
        self.implicit_session: Closable | None = None
        # Set only on a node that serves metrics.
        self.on_error: ErrorListener | None = None
        # Both change when the client has authenticated.
        self.handler = handler
        self.frame_size_max = frame_size_max
        self.budget = budget or ReceiveBudget()
        self._data = b""
        self._position = 0
        # The dedicated buffer for the frame of `_own_size` bytes that is being received, and a view of it. It may have to grow.
        self._own_buffer: BytesIO | None = None
        self._own_room = _NO_ROOM
        self._own_size = 0
        self._own_filled = 0
        self._largest_size = 0
        # Whether the last input ended a large frame. Data passed to `feed` is copied twice, so the transport then reads little.
        self.is_behind_large = False

    # Receiving

    def feed(self, data: bytes) -> None:
        """Process received bytes. This may call the handler any number of times."""
        self.is_behind_large = False
        if self._own_buffer is not None:
            data = self._feed_own_buffer(data)
        if self._position < len(self._data):
            data = self._data[self._position :] + data
        self._data = data
        self._position = 0
        self.process()

    def receive_view(self) -> memoryview | None:
        """Return the free part of the current large frame's buffer for the transport to read into, or None.

        Release the view before the next call on this connection, because its memory becomes the frame.
        """
        buffer = self._own_buffer
        if buffer is None:
            return None
        if self._own_filled == len(self._own_room):
            self._grow(buffer)
        return self._own_room[self._own_filled :]

    def received_into_view(self, size: int) -> None:
        """Report that `size` bytes were read into `receive_view()`."""
        assert self._own_buffer is not None
        self._own_filled += size
        self._finish_own_buffer()

    def process(self) -> None:
        """Pass complete frames to the handler until none is left, the handler blocks, or an output or per-turn limit is hit."""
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
            self._admit(data, start, frame_end, 0)
            if self.frames_count >= frames_end and frame_end < end:
                self.is_over_for_this_turn = True
                self.request_flush()

    def _admit(self, data: bytes, start: int, end: int, reserved_size: int) -> None:
        """Handle a frame now, or queue it. `reserved_size` returns to the receive budget afterwards."""
        scheduler = self.scheduler
        if scheduler is None:
            self._handle(data, start, end, reserved_size)
            return
        lane = scheduler.lanes[self.lanes[data[start + 1]] if end - start > 1 else OTHER]
        if lane.is_open():
            self._handle_timed(scheduler, lane, data, start, end, reserved_size)
        else:
            self._is_queued = True
            scheduler.enqueue(lane, partial(self._on_dequeued, scheduler, lane, data, start, end, reserved_size))

    def _on_dequeued(self, scheduler: Scheduler, lane: Lane, data: bytes, start: int, end: int, reserved_size: int) -> None:
        self._is_queued = False
        if self.close_reason is not None:
            if reserved_size:
                self.budget.give_back(reserved_size)
            return
        # The flush resumes reading.
        self.request_flush()
        # The connection's pipelined frames share this place in the queue, so that their responses still leave together.
        lane.has_queue = False
        try:
            self._handle_timed(scheduler, lane, data, start, end, reserved_size)
            self.process()
        except Exception:
            self.close("its requests could not be processed")
            raise
        finally:
            lane.has_queue = bool(lane.queue)

    def _handle_timed(self, scheduler: Scheduler, lane: Lane, data: bytes, start: int, end: int, reserved_size: int) -> None:
        now_s = scheduler.now_s
        started_s = now_s()
        self._handle(data, start, end, reserved_size)
        duration_s = now_s() - started_s
        lane.left_s -= duration_s
        if duration_s > scheduler.longest_s:
            api_key, client_id = _read_origin(data, start, end)
            scheduler.note_longest(self._origin(api_key, client_id), duration_s)

    def _handle(self, data: bytes, start: int, end: int, reserved_size: int) -> None:
        try:
            self.handler(self, data, start, end)
        finally:
            if reserved_size:
                self.budget.give_back(reserved_size)

    def note_task_time(self, api_key: int, client_id: str | None, duration_s: float) -> None:
        """Record that a task held the event loop for a request of this connection."""
        self.task_time_s += duration_s
        scheduler = self.scheduler
        if scheduler is not None and duration_s > scheduler.longest_s:
            scheduler.note_longest(self._origin(api_key, client_id), duration_s)

    def _origin(self, api_key: int, client_id: str | None) -> RequestOrigin:
        return RequestOrigin(api_key, client_id, f"{self.client_host}:{self.client_port}", self.identity.principal)

    def process_further(self) -> None:
        """Resume with the frames that the previous turn left."""
        self.is_over_for_this_turn = False
        self.process()

    @property
    def has_frames_waiting(self) -> bool:
        """Whether any received bytes are unparsed."""
        return self._position < len(self._data)

    @property
    def wants_more(self) -> bool:
        """Whether the transport should read from the peer."""
        is_held_up = self.is_blocked or self.is_paused or self.is_over_for_this_turn or self.outgoing_size > OUTGOING_SIZE_MAX
        return self.close_reason is None and not is_held_up and not self._is_queued

    def _begin_own_buffer(self, size: int, start: int) -> None:
        if not self.budget.take(size):
            self.is_paused = True
            self.budget.wait(self.go_on)
            return
        received = memoryview(self._data)[start:]
        believed_size = max(OWN_BUFFER_SIZE_MIN, BUFFER_GROWTH * len(received), 2 * self._largest_size)
        self._own_buffer = self.budget.buffer_of(min(size, believed_size))
        self._own_room = self._own_buffer.getbuffer()
        self._own_room[: len(received)] = received
        self._own_size = size
        self._own_filled = len(received)
        self._data = b""
        self._position = 0

    def _grow(self, buffer: BytesIO) -> None:
        """Enlarge the buffer of the frame that is being received."""
        larger = self.budget.buffer_of(min(self._own_size, BUFFER_GROWTH * len(self._own_room)))
        room = larger.getbuffer()
        room[: self._own_filled] = self._own_room[: self._own_filled]
        self._own_room.release()
        self.budget.take_back(buffer)
        self._own_buffer = larger
        self._own_room = room

    @property
    def is_amid_frame(self) -> bool:
        """Whether the connection is only waiting for the rest of a partly received request."""
        return self._own_buffer is not None or (self.has_frames_waiting and self.wants_more)

    def pause(self) -> None:
        """Stop processing requests until `go_on`, because the client is throttled or the receive budget is exhausted."""
        self.is_paused = True

    def go_on(self) -> None:
        """Resume processing requests."""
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
        self.budget.take_back(buffer)
        self._admit(frame, 0, size, size)

    def _refuse_size(self, size: int, greeting: bytes) -> None:
        for prefix, meaning in FOREIGN_GREETINGS:
            if greeting.startswith(prefix):
                self.close(f"the peer speaks {meaning}, not Kafka's protocol")
                return
        self.close(f"a frame of {size} bytes is not between 1 and socket.request.max.bytes={self.frame_size_max}")

    # Responses

    def request_flush(self) -> None:
        """Schedule a flush, in which the transport sends, resumes reading or closes."""
        if not self.is_flush_due:
            self.is_flush_due = True
            self.on_output()

    def send(self, response: bytes) -> None:
        """Queue the response to the current request."""
        self.outgoing.append(response)
        self.outgoing_size += len(response)
        self.request_flush()

    def send_pieces(self, pieces: Sequence[bytes | FileRange]) -> None:
        """Queue a response that consists of bytes and file ranges."""
        for piece in pieces:
            self.outgoing.append(piece)
            self.outgoing_size += piece.size if isinstance(piece, FileRange) else len(piece)
        self.request_flush()

    def when_sent(self, on_sent: Callable[[], None]) -> None:
        """Call `on_sent` when all currently queued responses have been sent."""
        self.outgoing.append(SentMark(on_sent))
        self.request_flush()

    def hold(self) -> HeldResponse:
        """Reserve the slot of a later response. This does not block: set `is_blocked` if the next request must wait."""
        held = HeldResponse(self.request_flush)
        self.outgoing.append(held)
        return held

    def unblock(self) -> None:
        """Mark the current request as done. Waiting frames are processed at the next flush."""
        self.is_blocked = False
        self.request_flush()

    def close(self, reason: str) -> None:
        """Close the connection after sending the queued responses. The first reason is kept."""
        if self.close_reason is None:
            self.close_reason = reason
            self.request_flush()

    def hurry(self) -> None:
        """Complete the parked request early, because the peer has half-closed the connection."""
        if self.waiting_request is not None:
            self.waiting_request.hurry()

    def closed(self) -> None:
        """Clean up after the transport has closed, and cancel the parked request.

        This breaks all reference cycles, so that memory and unsent files are freed without a garbage collection.
        """
        if self.close_reason is None:
            self.close_reason = ""
        self.on_output = _nothing_to_send
        self.handler = _nothing_to_decide
        # `broker.produce.queued_response` may still look up a response of this turn by its bytes.
        self.outgoing = [piece for piece in self.outgoing if isinstance(piece, bytes)]
        if self._own_buffer is not None:
            self.budget.give_back(self._own_size)
            self._own_buffer = None
            self._own_room.release()
        if self.waiting_request is not None:
            waiting, self.waiting_request = self.waiting_request, None
            waiting.cancel()
        if self.implicit_session is not None:
            session, self.implicit_session = self.implicit_session, None
            session.close()
        if self.on_closed is not None:
            on_closed, self.on_closed = self.on_closed, None
            on_closed(self)


def _read_origin(data: bytes, start: int, end: int) -> tuple[int, str | None]:
    """Return the API key and client id of a frame, or -1 if it has no valid header. Such a frame may be a raw SASL token."""
    text_start = start + int(CLIENT_ID_POSITION) + 2
    if text_start > end:
        return -1, None
    api_key = int(read_i16_be(data, start))
    text_end = text_start + int(read_i16_be(data, text_start - 2))
    if api_key not in API_BY_KEY or not 0 <= int(read_i16_be(data, start + 2)) <= API_BY_KEY[api_key].version_max or text_end > end:
        return -1, None
    return api_key, data[text_start:text_end].decode("utf-8", "replace") if text_end > text_start else None


def _nothing_to_send() -> None:
    return


def _nothing_to_decide(connection: FrameConnection, data: bytes, start: int, end: int) -> None:
    return
