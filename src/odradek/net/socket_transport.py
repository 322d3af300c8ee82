"""Runs a `FrameConnection` on a non-blocking socket: `recv_into` a shared buffer, one `send` per turn, `sendfile` for file ranges.

It uses raw sockets with readiness callbacks instead of asyncio transports, so that one read yields dozens of small requests and `sendfile`
can be called directly. Only Linux has MSG_MORE and TCP_CORK; elsewhere each piece of a fetch response is a separate packet.

Only `flush` sends, and it runs at the end of a turn (see `turn`), because a response queued earlier may not be valid yet. A peer that
half-closes the connection still gets its pending responses; parked requests complete with the available data.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import errno
import logging
import os
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, cast, final

from odradek.net.frame_connection import FrameConnection
from odradek.net.network import Socket
from odradek.net.output import FileRange, OutputPiece, SentMark
from odradek.net.readiness import Readiness
from odradek.net.send_room import ROOM_BYTES
from odradek.net.tls_refusal import TlsFailure
from odradek.net.tls_transfer import TlsTransfer
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses

log = logging.getLogger("odradek.net")

RECEIVE_SIZE: Final = 256 << 10
# How much to read of a frame that is probably large, to learn its size: one full TLS record.
FRONT_SIZE: Final = 17 << 10
LARGE_READ_SIZE_MIN: Final = 128 << 10
# The most bytes joined for one `send`. The socket would not accept more, so joining more would only copy.
SEND_SIZE_MAX: Final = 1 << 20
# A piece of at least this size is sent separately, because joining copies it.
ALONE_SIZE_MIN: Final = 64 << 10
# The chunk size without `sendfile` or a descriptor. It is about what a socket accepts, because the rest would be copied again, and small
# enough to still be in the CPU cache when the kernel copies it.
COPY_SIZE_MAX: Final = 256 << 10
# A file range up to this size is read and sent with the surrounding bytes: two system calls instead of five.
READ_SIZE_MAX: Final = 8 << 10
MSG_MORE: Final[int] = getattr(socket, "MSG_MORE", 0)
TCP: Final[int] = socket.IPPROTO_TCP
CORK: Final[int] = getattr(socket, "TCP_CORK", 0)
# A larger file range takes many packets anyway and fills the socket, which would mean uncorking and corking each time.
CORKED_SIZE_MAX: Final = 128 << 10
# Linux's SO_BUF_LOCK (see socket(7)), which fixes the buffers at their requested size. Python has no constant for it.
BUFFER_LOCK: Final = 72
HAS_BUFFER_LOCK: Final[bool] = sys.platform == "linux"
HAS_SENDFILE: Final[bool] = hasattr(os, "sendfile")
# The errors of `sendfile` on a file system that does not support it.
SENDFILE_REFUSALS: Final = frozenset({errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP})


@final
class SocketTransport:
    """Owns the socket. It is closed by `abort`, the peer or the connection; `say_goodbye` waits for the peer to close first."""

    __slots__ = (
        "_begun",
        "_begun_size",
        "_descriptor",
        "_frames_before_stop",
        "_has_cork",
        "_has_ended_sending",
        "_has_fixed_buffers",
        "_has_peer_ended",
        "_has_thrown_away",
        "_is_behind_large_read",
        "_is_closed",
        "_is_corked",
        "_is_leaving",
        "_is_reading",
        "_is_roomy",
        "_is_writing",
        "_msg_more",
        "_on_closed",
        "_readiness",
        "_receive_buffer",
        "_socket",
        "_tls",
        "_turn",
        "connection",
        "last_active_turn",
        "unsent",
        "uses_sendfile",
    )

    def __init__(
        self,
        readiness: Readiness,
        sock: Socket,
        turn: Turn,
        receive_buffer: memoryview,
        on_closed: Callable[[SocketTransport], None],
        *,
        uses_sendfile: bool = HAS_SENDFILE,
        msg_more: int = MSG_MORE,
        tls: TlsTransfer | None = None,
    ) -> None:
        """With `tls`, its stream is both `readiness` and `sock`."""
        self._tls = tls
        # After a large TLS read, the loop decrypts only the front of the next frame, so that a worker can take the rest.
        self._is_behind_large_read = False
        self._readiness = readiness
        self._socket = sock
        self._descriptor = sock.fileno()
        self._turn = turn
        self._receive_buffer = receive_buffer
        self._on_closed = on_closed
        self._is_reading = False
        self._is_writing = False
        self._is_closed = False
        self._is_leaving = False
        self._is_roomy = False
        self._has_cork = CORK != 0
        self._is_corked = False
        self._has_ended_sending = False
        self._has_peer_ended = False
        self._has_thrown_away = False
        self._has_fixed_buffers = HAS_BUFFER_LOCK
        self._frames_before_stop = 0
        # The partly sent piece, and the number of its bytes already sent.
        self._begun: bytes | None = None
        self._begun_size = 0
        self._msg_more = msg_more
        self.uses_sendfile = uses_sendfile
        self.unsent: UnsentResponses | None = None
        self.last_active_turn = turn.turns_count
        self.connection: FrameConnection

    def start(self, connection: FrameConnection) -> None:
        """Start reading for `connection`."""
        self.connection = connection
        self._resume_reading()

    # Reading

    def _on_readable(self) -> None:
        connection = self.connection
        if self._is_leaving:
            self._throw_away()
            return
        if _has_backlog(connection):
            # Leave further input in the kernel until the current request is answered. One more read is allowed, because only a read detects
            # a disconnected peer.
            self._pause_reading()
            return
        view = connection.receive_view()
        is_shared = view is None
        if view is None:
            is_large_expected = connection.is_behind_large or self._is_behind_large_read
            view = self._receive_buffer[:FRONT_SIZE] if is_large_expected else self._receive_buffer
        elif self._has_fixed_buffers and len(view) >= RECEIVE_SIZE:
            self._let_buffers_grow()
        if self._turn.is_timing_reads:
            connection.read_started_ns = time.perf_counter_ns()
        tls = self._tls
        if tls is not None and not is_shared and tls.hands_over_read(view, self._on_decrypted):
            self._is_behind_large_read = True
            return
        try:
            size = self._socket.recv_into(view)
        except BlockingIOError, InterruptedError:
            return
        except OSError as error:
            self._end(
                f"receiving failed: {error.strerror or error}", level=logging.WARNING if isinstance(error, TlsFailure) else logging.INFO
            )
            return
        if size == 0:
            self._on_peer_ended()
            return
        self.last_active_turn = self._turn.turns_count
        if tls is not None:
            tls.received_size, tls.is_drained = size, 2 * size < len(view)
            # The reads of one frame's buffer keep the flag.
            self._is_behind_large_read = size >= LARGE_READ_SIZE_MIN or (self._is_behind_large_read and not is_shared)
        try:
            if is_shared:
                connection.feed(view[:size].tobytes())
            else:
                del view
                connection.received_into_view(size)
        except Exception:  # an internal bug closes only this connection
            log.exception("a connection failed unexpectedly")
            self._end("its requests could not be processed")

    def _on_decrypted(self) -> None:
        """A worker has read into the buffer of the current frame."""
        assert self._tls is not None
        self.last_active_turn = self._turn.turns_count
        if self.connection.close_reason is None:
            self.connection.received_into_view(self._tls.received_size)

    def _let_buffers_grow(self) -> None:
        """Let the kernel tune the socket's buffer sizes to the data that the peer has in flight.

        With a 100 KB buffer a large frame takes ten pieces, and each wakes the loop, the kernel and the peer. Large buffers on all
        connections would slow down small requests, because more memory would pass through the CPU caches.
        """
        self._has_fixed_buffers = False
        with suppress(OSError):  # Linux before 5.14
            self._socket.setsockopt(socket.SOL_SOCKET, BUFFER_LOCK, 0)

    def _on_peer_ended(self) -> None:
        """Handle end of input. The peer may still be reading, so send its pending responses."""
        connection = self.connection
        if connection.has_frames_waiting:
            # The request before them has finished in this turn. A later read reports the end again.
            connection.process()
            if connection.close_reason is None and _has_backlog(connection):
                self._pause_reading()
                return
        if not self.has_output:
            self._end("")
            return
        self._has_peer_ended = True
        self._pause_reading()
        connection.close("")
        connection.hurry()

    def _pause_reading(self) -> None:
        if self._is_reading:
            self._readiness.remove_reader(self._descriptor)
            self._is_reading = False

    def _resume_reading(self) -> None:
        if not self._is_reading and not self._is_closed:
            self._readiness.add_reader(self._descriptor, self._on_readable)
            self._is_reading = True

    # Writing

    def touch(self) -> None:
        """Schedule `flush` for the end of the turn."""
        self._turn.touch(self)

    def flush(self) -> None:
        """Send what is ready, then resume processing the connection's requests or close it."""
        if self._is_closed or self._has_ended_sending:
            return
        connection = self.connection
        connection.is_flush_due = False
        try:
            is_all_sent = self._send_ready(connection)
            if self._is_corked:
                self._cork(False)
        except OSError as error:
            self._end("" if self._has_peer_ended else f"sending failed: {error.strerror or error}")
            return
        if not is_all_sent:
            self._wait_for_room()
            return
        self._stop_waiting_for_room()
        if connection.close_reason is not None and not connection.outgoing:
            if self._is_leaving:
                self._end_sending()
            else:
                self._end(connection.close_reason, level=logging.WARNING)
            return
        if connection.has_frames_waiting:
            connection.process_further()
        if not self._is_reading and connection.wants_more:
            self._resume_reading()

    def _send_ready(self, connection: FrameConnection) -> bool:
        """Send until nothing is ready (True) or the socket is full (False)."""
        outgoing = connection.outgoing
        tls = self._tls
        if tls is not None and tls.stream.is_busy:
            return False
        while outgoing:
            first = outgoing[0]
            if tls is not None and isinstance(first, (bytes, FileRange)):
                if not self._send_encrypted(tls):
                    return False
            elif isinstance(first, bytes):
                if not self._send_bytes(connection):
                    return False
            elif isinstance(first, FileRange):
                is_more_behind = len(outgoing) > 1 and isinstance(outgoing[1], bytes)
                if is_more_behind and first.size <= CORKED_SIZE_MAX and self._has_cork and self.uses_sendfile and not self._is_corked:
                    self._cork(True)
                if not self._send_file_range(first, self._msg_more if is_more_behind else 0):
                    return False
                outgoing.pop(0)
            elif isinstance(first, SentMark):
                first.on_sent()
                del outgoing[0]
            else:
                if first.pieces is None:
                    return True
                _take_place_of_first(connection, first.pieces)
        return True

    def _send_encrypted(self, tls: TlsTransfer) -> bool:
        if tls.is_bulk and self._has_fixed_buffers:
            self._let_buffers_grow()
        # The stream is not busy, so the peer has taken all earlier output.
        self.last_active_turn = self._turn.turns_count
        return tls.send(self.connection)

    def _cork(self, is_corked: bool) -> None:
        """Set TCP_CORK so that the socket sends only full packets, or clear it to send the rest.

        `sendfile` has no MSG_MORE, so each partition's records would end a packet, and the response's last bytes would need another. Every
        packet wakes the peer, which is the dominant cost of a small fetch.
        """
        try:
            self._socket.setsockopt(TCP, CORK, int(is_corked))
        except OSError:
            if not is_corked:
                raise
            self._has_cork = False
        else:
            self._is_corked = is_corked

    def _send_bytes(self, connection: FrameConnection) -> bool:
        """Send the leading byte pieces in one call. Return False if the socket is full."""
        outgoing = connection.outgoing
        count, size, more = self._leading_bytes(outgoing)
        first = outgoing[0]
        assert isinstance(first, bytes)
        data: bytes | memoryview = first
        if count > 1:
            data = b"".join(cast("list[bytes]", outgoing[:count]))
        elif first is self._begun:
            # Use a view, so that the rest of a large response to a slow peer is not copied repeatedly.
            data = memoryview(first)[self._begun_size :]
            size -= self._begun_size
        try:
            sent = self._socket.send(data, more)
        except BlockingIOError, InterruptedError:
            return False
        # A peer that reads a large response slowly is not idle.
        self.last_active_turn = self._turn.turns_count
        connection.outgoing_size -= sent
        if sent == size:
            if count == len(outgoing):
                outgoing.clear()
            else:
                del outgoing[:count]
            self._begun = None
            return True
        if isinstance(data, bytes):
            outgoing[:count] = [data]
            self._begun = data
            self._begun_size = sent
        else:
            self._begun_size += sent
        return False

    def _leading_bytes(self, outgoing: list[OutputPiece]) -> tuple[int, int, int]:
        """Return how many pieces to send in one call, their size, and the call's flags. Small file ranges are replaced with their bytes."""
        first = outgoing[0]
        assert isinstance(first, bytes)
        size = len(first)
        is_begun = first is self._begun
        count = 1
        while count < len(outgoing):
            piece = outgoing[count]
            if isinstance(piece, FileRange) and size < ALONE_SIZE_MIN and not is_begun:
                piece = outgoing[count] = _read_if_small(piece)
            if not isinstance(piece, bytes):
                # Send a fetch response's header and first records in one packet.
                return count, size, self._msg_more if isinstance(piece, FileRange) and piece.size > 0 else 0
            if size >= SEND_SIZE_MAX or len(first) >= ALONE_SIZE_MIN or is_begun:
                break
            if len(piece) >= ALONE_SIZE_MIN:
                return count, size, self._msg_more
            count += 1
            size += len(piece)
        return count, size, 0

    def _send_file_range(self, part: FileRange, more: int) -> bool:
        """Send as much of a file range as possible. Return False if the socket is full. `more` is the flags for the last piece."""
        descriptor = part.file.fileno()
        is_by_kernel = descriptor is not None and self.uses_sendfile
        if is_by_kernel and self._has_fixed_buffers and part.size >= RECEIVE_SIZE:
            # With `sendfile` the buffer references file pages and holds no copy.
            self._let_buffers_grow()
        view = part.view
        while part.size > 0:
            asked = part.size
            try:
                if descriptor is not None and is_by_kernel:
                    sent = os.sendfile(self._descriptor, descriptor, part.position, part.size)
                else:
                    if view is not None:
                        data: bytes | memoryview = view(part.size, part.position)
                    else:
                        data = part.file.pread(min(part.size, COPY_SIZE_MAX), part.position)
                    asked = len(data)
                    sent = self._socket.send(data, more if asked == part.size else 0)
            except BlockingIOError, InterruptedError:
                return False
            except OSError as error:
                if is_by_kernel and error.errno in SENDFILE_REFUSALS:
                    is_by_kernel = self.uses_sendfile = False
                    continue
                raise
            if sent == 0:
                # The file has shrunk since the response was built. Fail, so that the peer does not wait for the missing bytes.
                raise OSError(f"{part.file!r} ends before position {part.position + part.size}")
            self.last_active_turn = self._turn.turns_count
            part.position += sent
            part.size -= sent
            self.connection.outgoing_size -= sent
            if sent < asked:
                if view is not None and self._make_room():
                    continue
                # The socket is full. Another call would only raise BlockingIOError, ten times per megabyte.
                return False
        return True

    def _make_room(self) -> bool:
        """Enlarge the send buffer for in-memory data. Return False if it is already enlarged or cannot be."""
        if self._is_roomy or self.unsent is None or not self.unsent.room.take():
            return False
        self._is_roomy = True
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, ROOM_BYTES)
        return True

    def _wait_for_room(self) -> None:
        if not self._is_writing:
            # Do not call `flush` directly: it would send this turn's responses before their data is written.
            self._readiness.add_writer(self._descriptor, self.touch)
            self._is_writing = True
        if self.unsent is not None:
            # A piece stays in memory until all of it is sent.
            ciphertext_size = 0 if self._tls is None else self._tls.stream.unsent_size
            self.unsent.note(self, ciphertext_size + sum([_size_in_memory(piece) for piece in self.connection.outgoing]))

    def _stop_waiting_for_room(self) -> None:
        if self._is_writing:
            self._readiness.remove_writer(self._descriptor)
            self._is_writing = False
            if self.unsent is not None:
                self.unsent.note(self, 0)

    # Closing

    def prepare_goodbye(self) -> None:
        """Mark the start of shutdown. A peer that sends requests after this is active and may have more in flight at the close."""
        self._frames_before_stop = self.connection.frames_count

    def say_goodbye(self) -> None:
        """Stop taking requests and send the pending responses. Close when the peer does, or on `abort`.

        Further input is read and discarded. Closing a socket with unread bytes resets the connection, and the peer would lose the responses
        that it has not read yet.
        """
        if self._is_closed or self._is_leaving:
            return
        self._is_leaving = True
        self._resume_reading()
        self.connection.close("")

    @property
    def is_parting(self) -> bool:
        """Whether a graceful close needs more time: responses are pending, or the peer is active and has not closed yet.

        A peer on a busy machine may be slow to notice, and sending to a closed socket would cost it its unread responses. A producer would
        then not know the outcome of a write, which librdkafka may treat as fatal.
        """
        is_at_work = self._has_thrown_away or self.connection.frames_count > self._frames_before_stop
        return self._is_leaving and (self.has_output or is_at_work)

    def _end_sending(self) -> None:
        self._has_ended_sending = True
        try:
            self._socket.shutdown(socket.SHUT_WR)
        except OSError as error:
            self._end(f"sending failed: {error.strerror or error}")

    def _throw_away(self) -> None:
        try:
            size = self._socket.recv_into(self._receive_buffer)
        except BlockingIOError, InterruptedError:
            return
        except OSError:
            size = 0
        self._has_thrown_away = True
        if size == 0:
            self._end("")

    def abort(self, reason: str) -> None:
        """Close immediately, discarding unsent responses."""
        self._end(reason)

    def abort_over_limit(self, reason: str) -> None:
        """Like `abort`, for a client that exceeded a limit; the reason is logged as a warning."""
        self._end(reason, level=logging.WARNING)

    @property
    def is_waited_for(self) -> bool:
        """Whether a request is in progress and the peer is known to be connected. Such a connection is never idle."""
        return self.connection.is_blocked and self._is_reading

    @property
    def has_output(self) -> bool:
        """Whether any responses are unsent."""
        return bool(self.connection.outgoing) or (self._tls is not None and self._tls.stream.unsent_size > 0)

    def _end(self, reason: str, *, level: int = logging.INFO) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        self._pause_reading()
        self._stop_waiting_for_room()
        if self._is_roomy and self.unsent is not None:
            self.unsent.room.give_back()
        self._socket.close()
        connection = self.connection
        if reason:
            log.log(
                level,
                "connection closed",
                extra={
                    "reason": reason,
                    "client": f"{connection.client_host}:{connection.client_port}",
                    "listener": connection.listener_name,
                },
            )
        connection.closed()
        self._on_closed(self)


def _has_backlog(connection: FrameConnection) -> bool:
    """Whether the connection cannot take input for another reason than one request in progress."""
    return not connection.wants_more and (connection.has_frames_waiting or not connection.is_blocked)


def _take_place_of_first(connection: FrameConnection, pieces: Sequence[bytes | FileRange]) -> None:
    """Replace the fulfilled `HeldResponse` at the front of the queue with its pieces."""
    if len(pieces) == 1:
        only = connection.outgoing[0] = pieces[0]
        connection.outgoing_size += _size_of(only)
        return
    connection.outgoing[0:1] = pieces
    for piece in pieces:
        connection.outgoing_size += _size_of(piece)


def _size_of(piece: bytes | FileRange) -> int:
    return piece.size if isinstance(piece, FileRange) else len(piece)


def _read_if_small(part: FileRange) -> bytes | FileRange:
    """Return the bytes of a small range. Return other ranges, and those beyond the end of the file, unchanged."""
    if part.size > READ_SIZE_MAX or part.size == 0 or part.view is not None:
        return part
    data = part.file.pread(part.size, part.position)
    return data if len(data) == part.size else part


def _size_in_memory(piece: OutputPiece) -> int:
    """Return the memory that a queued piece uses. A file range counts only if its file has no descriptor."""
    if isinstance(piece, bytes):
        return len(piece)
    return piece.size if isinstance(piece, FileRange) and piece.file.fileno() is None else 0
