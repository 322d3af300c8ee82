"""A `FrameConnection` on a non-blocking socket: `recv_into` a shared buffer, `send` once per turn, `sendfile` for ranges of files.

Raw sockets on readiness callbacks, not asyncio transports: one receive takes in dozens of small requests, and `sendfile`
can be called on the same socket at once. Only Linux has MSG_MORE and TCP_CORK; elsewhere each piece of a fetch is a packet of its own.

Everything is sent in `flush`, and that is called at the end of a turn (`turn`): what is queued before may not be true yet. A peer that ends
its side is still given what it is owed; what would have waited for more gets what there is.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

import errno
import logging
import os
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, final

from odradek.net.frame_connection import FrameConnection
from odradek.net.network import Socket
from odradek.net.output import FileRange, OutputPiece, SentMark
from odradek.net.readiness import Readiness
from odradek.net.send_room import ROOM_BYTES
from odradek.net.tls_refusal import TlsFailure
from odradek.net.turn import Turn
from odradek.net.unsent_responses import UnsentResponses

log = logging.getLogger("odradek.net")

RECEIVE_SIZE: Final = 256 << 10
# What is taken of a frame that is probably large, to learn its size: a whole record of TLS.
FRONT_SIZE: Final = 17 << 10
# What one `send` takes at the most; joining more would only copy what the socket does not take anyway.
SEND_SIZE_MAX: Final = 1 << 20
# From this size on a piece is sent alone, because joining copies it.
ALONE_SIZE_MIN: Final = 64 << 10
# What is copied at once where there is no `sendfile` or no descriptor: about what a socket takes, because the rest would be copied again,
# and as little that the processor still has it when the socket copies it in its turn.
COPY_SIZE_MAX: Final = 256 << 10
# A range of a file up to this size is read, and sent with the bytes around it: two system calls instead of five.
READ_SIZE_MAX: Final = 8 << 10
MSG_MORE: Final[int] = getattr(socket, "MSG_MORE", 0)
TCP: Final[int] = socket.IPPROTO_TCP
CORK: Final[int] = getattr(socket, "TCP_CORK", 0)
# A larger range of a file is many packets anyway, and fills the socket: each time the cork would have to be taken out and put in again.
CORKED_SIZE_MAX: Final = 128 << 10
# Whether a socket's buffers keep the size that was asked for (SO_BUF_LOCK of Linux, socket(7)); Python has no name for it.
BUFFER_LOCK: Final = 72
HAS_BUFFER_LOCK: Final[bool] = sys.platform == "linux"
HAS_SENDFILE: Final[bool] = hasattr(os, "sendfile")
# What `sendfile` says where a file system does not support it.
SENDFILE_REFUSALS: Final = frozenset({errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP})


@final
class SocketTransport:
    """Owns the socket. Ends by `abort`, by the peer, or by the connection; `say_goodbye` lets the peer have the last word."""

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
    ) -> None:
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
        # The piece of which the socket has taken a part, and how much.
        self._begun: bytes | None = None
        self._begun_size = 0
        self._msg_more = msg_more
        self.uses_sendfile = uses_sendfile
        self.unsent: UnsentResponses | None = None
        self.last_active_turn = turn.turns_count
        self.connection: FrameConnection

    def start(self, connection: FrameConnection) -> None:
        """Begin to read on behalf of `connection`."""
        self.connection = connection
        self._resume_reading()

    # Reading

    def _on_readable(self) -> None:
        connection = self.connection
        if self._is_leaving:
            self._throw_away()
            return
        if not connection.wants_more and (connection.has_frames_waiting or not connection.is_blocked):
            # The kernel keeps what the peer sends until this connection's request has its response. One read beyond that request is
            # allowed, because a peer that has gone is only heard of by reading.
            self._pause_reading()
            return
        view = connection.receive_view()
        is_shared = view is None
        if view is None:
            view = self._receive_buffer[:FRONT_SIZE] if connection.is_behind_large else self._receive_buffer
        elif self._has_fixed_buffers and len(view) >= RECEIVE_SIZE:
            self._let_buffers_grow()
        try:
            size = self._socket.recv_into(view)
        except (BlockingIOError, InterruptedError):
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
        try:
            if is_shared:
                connection.feed(view[:size].tobytes())
            else:
                del view
                connection.received_into_view(size)
        except Exception:  # a mistake of ours: it costs this connection, and nobody else anything
            log.exception("a connection could not go on")
            self._end("its requests could not be decided")

    def _let_buffers_grow(self) -> None:
        """Leave the size of the socket's buffers to the system from now on, which makes them as large as what the peer has under way.

        Through a hundred kilobytes a large frame goes in ten pieces, and for each the loop, the kernel and the peer have to wake. Large
        buffers for all connections would slow small requests down: more memory passes through the processor's caches.
        """
        self._has_fixed_buffers = False
        with suppress(OSError):  # Linux before 5.14
            self._socket.setsockopt(socket.SOL_SOCKET, BUFFER_LOCK, 0)

    def _on_peer_ended(self) -> None:
        """The peer sends nothing more. It may still read, so it gets what it is owed."""
        connection = self.connection
        if not connection.outgoing:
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
        """The connection has something for `flush` to do at the end of the turn."""
        self._turn.touch(self)

    def flush(self) -> None:
        """Send what is ready; then take up what the connection had to leave, or end it."""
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
        """Send until nothing is ready (True) or the socket takes no more (False)."""
        outgoing = connection.outgoing
        while outgoing:
            first = outgoing[0]
            if isinstance(first, bytes):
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

    def _cork(self, is_corked: bool) -> None:
        """Have the socket send only full packets, or what it has kept.

        `sendfile` has no MSG_MORE: the records of each partition would end a packet, and the last bytes of a response be one of their own.
        Each wakes the peer, which costs more than all else in a small fetch.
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
        """Send the bytes at the front in one call; False when the socket is full."""
        outgoing = connection.outgoing
        parts: list[bytes] = []
        size = 0
        more = 0
        for piece in outgoing:
            if isinstance(piece, FileRange) and size < ALONE_SIZE_MIN and parts[0] is not self._begun:
                piece = outgoing[len(parts)] = _read_if_small(piece)
            if not isinstance(piece, bytes):
                # The header and the first records of a fetch leave in one packet.
                more = self._msg_more if isinstance(piece, FileRange) and piece.size > 0 else 0
                break
            if parts:
                if size >= SEND_SIZE_MAX or len(parts[0]) >= ALONE_SIZE_MIN or parts[0] is self._begun:
                    break
                if len(piece) >= ALONE_SIZE_MIN:
                    more = self._msg_more
                    break
            parts.append(piece)
            size += len(piece)
        data: bytes | memoryview
        if len(parts) > 1:
            data = b"".join(parts)
        elif parts[0] is self._begun:
            # A view: of a large response to a slow peer the rest would be copied again and again.
            data = memoryview(parts[0])[self._begun_size :]
            size -= self._begun_size
        else:
            data = parts[0]
        try:
            sent = self._socket.send(data, more)
        except (BlockingIOError, InterruptedError):
            return False
        # A peer that takes a large response slowly is no idle one.
        self.last_active_turn = self._turn.turns_count
        connection.outgoing_size -= sent
        if sent == size:
            if len(parts) == len(outgoing):
                outgoing.clear()
            else:
                del outgoing[: len(parts)]
            self._begun = None
            return True
        if isinstance(data, bytes):
            outgoing[: len(parts)] = [data]
            self._begun = data
            self._begun_size = sent
        else:
            self._begun_size += sent
        return False

    def _send_file_range(self, part: FileRange, more: int) -> bool:
        """Send a range of a file as far as the socket takes it; False when the socket is full. `more` are the flags of its last piece."""
        descriptor = part.file.fileno()
        is_by_kernel = descriptor is not None and self.uses_sendfile
        if is_by_kernel and self._has_fixed_buffers and part.size >= RECEIVE_SIZE:
            # What waits there then is pages of the file, and no copy.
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
            except (BlockingIOError, InterruptedError):
                return False
            except OSError as error:
                if is_by_kernel and error.errno in SENDFILE_REFUSALS:
                    is_by_kernel = self.uses_sendfile = False
                    continue
                raise
            if sent == 0:
                # The file is shorter than it was when the response was decided: the peer must not wait for bytes that never come.
                raise OSError(f"{part.file!r} ends before position {part.position + part.size}")
            self.last_active_turn = self._turn.turns_count
            part.position += sent
            part.size -= sent
            self.connection.outgoing_size -= sent
            if sent < asked:
                if view is not None and self._make_room():
                    continue
                # Full. Asking again would only raise BlockingIOError, ten times for a megabyte.
                return False
        return True

    def _make_room(self) -> bool:
        """Have the socket take more of what lies in memory; False if it has been given that, or cannot be."""
        if self._is_roomy or self.unsent is None or not self.unsent.room.take():
            return False
        self._is_roomy = True
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, ROOM_BYTES)
        return True

    def _wait_for_room(self) -> None:
        if not self._is_writing:
            # Not `flush`: what was queued in this turn would leave with the rest, before it is written.
            self._readiness.add_writer(self._descriptor, self.touch)
            self._is_writing = True
        if self.unsent is not None:
            # A piece stays in memory until all of it is gone.
            self.unsent.note(self, sum([_size_in_memory(piece) for piece in self.connection.outgoing]))

    def _stop_waiting_for_room(self) -> None:
        if self._is_writing:
            self._readiness.remove_writer(self._descriptor)
            self._is_writing = False
            if self.unsent is not None:
                self.unsent.note(self, 0)

    # Ending

    def prepare_goodbye(self) -> None:
        """The node begins to stop: who asks for something from now on is at work, and has more on its way when the goodbye is said."""
        self._frames_before_stop = self.connection.frames_count

    def say_goodbye(self) -> None:
        """Take no request any more and send the responses that are owed; end when the peer does, or with `abort`.

        What the peer still sends is read and thrown away: a socket that is closed with bytes unread resets the connection, and then the
        peer loses the responses that it has not read yet.
        """
        if self._is_closed or self._is_leaving:
            return
        self._is_leaving = True
        self._resume_reading()
        self.connection.close("")

    @property
    def is_parting(self) -> bool:
        """Whether the goodbye needs a while: responses are owed, or the peer is at work and has not closed yet.

        On a busy machine the peer may come to it only later, and what it sends to a closed socket would cost it the responses that it has
        not read. To a producer that is a write of which it does not know, and librdkafka may give up for good over one.
        """
        is_at_work = self._has_thrown_away or self.connection.frames_count > self._frames_before_stop
        return self._is_leaving and (bool(self.connection.outgoing) or is_at_work)

    def _end_sending(self) -> None:
        self._has_ended_sending = True
        try:
            self._socket.shutdown(socket.SHUT_WR)
        except OSError as error:
            self._end(f"sending failed: {error.strerror or error}")

    def _throw_away(self) -> None:
        try:
            size = self._socket.recv_into(self._receive_buffer)
        except (BlockingIOError, InterruptedError):
            return
        except OSError:
            size = 0
        self._has_thrown_away = True
        if size == 0:
            self._end("")

    def abort(self, reason: str) -> None:
        """Close now, whatever waits to be sent."""
        self._end(reason)

    def abort_over_limit(self, reason: str) -> None:
        """Like `abort`, for a client that exceeded a limit; the reason is logged as a warning."""
        self._end(reason, level=logging.WARNING)

    @property
    def is_waited_for(self) -> bool:
        """Whether a request is in process whose peer is known to be there: its connection is not idle, however long that takes."""
        return self.connection.is_blocked and self._is_reading

    @property
    def has_output(self) -> bool:
        """Whether responses wait to be taken by the peer."""
        return bool(self.connection.outgoing)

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


def _take_place_of_first(connection: FrameConnection, pieces: Sequence[bytes | FileRange]) -> None:
    """The response that was held at the front is there."""
    if len(pieces) == 1:
        connection.outgoing[0] = pieces[0]
    else:
        connection.outgoing[0:1] = pieces
    for piece in pieces:
        connection.outgoing_size += piece.size if isinstance(piece, FileRange) else len(piece)


def _read_if_small(part: FileRange) -> bytes | FileRange:
    """The bytes of a small range; any other as it is, and so one that the file does not have whole."""
    if part.size > READ_SIZE_MAX or part.size == 0 or part.view is not None:
        return part
    data = part.file.pread(part.size, part.position)
    return data if len(data) == part.size else part


def _size_in_memory(piece: OutputPiece) -> int:
    """What of the piece waits in memory: a range of a file does where there is no descriptor to send it from."""
    if isinstance(piece, bytes):
        return len(piece)
    return piece.size if isinstance(piece, FileRange) and piece.file.fileno() is None else 0
