"""Moves a connection's responses and large requests through its TLS stream, on the event loop or in a worker.

A worker gets a snapshot of the responses that a turn has released, and reports how many of their bytes it has encrypted. Only the event
loop changes the connection's queue.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Final, final

from odradek.net.file_reads import Read, read_into
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import FileRange
from odradek.net.tls_stream import PIECE_SIZE, TlsStream
from odradek.net.workers import WorkerPool

# The approximate speed of copying, encrypting and sending.
BYTES_PER_US: Final = 2_000
# After this many bytes, other connections get the thread.
TASK_BYTES_MAX: Final = 2 << 20

_OF_THREAD: Final = threading.local()


def _scratch() -> memoryview:
    """This thread's buffer for one piece."""
    buffer: memoryview | None = getattr(_OF_THREAD, "buffer", None)
    if buffer is None:
        buffer = _OF_THREAD.buffer = memoryview(bytearray(PIECE_SIZE))
    return buffer


@final
class TlsTransfer:
    """Without a `pool`, everything runs on the event loop."""

    __slots__ = ("_encrypted_size", "_pool", "_skipped_size", "is_bulk", "is_drained", "received_size", "stream")

    def __init__(self, stream: TlsStream, pool: WorkerPool | None) -> None:
        self.stream = stream
        self._pool = pool
        # Whether the peer has sent or received so much at once that larger socket buffers pay.
        self.is_bulk = False
        # The size of the latest read, and whether it seems to have taken all that had arrived.
        self.received_size = 0
        self.is_drained = False
        # The bytes of the queue's first piece that are accounted for as sent, and the following ones that are encrypted too.
        self._skipped_size = 0
        self._encrypted_size = 0

    def hands_over_read(self, view: memoryview, on_received: Callable[[], None]) -> bool:
        """Let a worker fill `view` with what has arrived, if that pays. It releases the view and sets `received_size`."""
        pool = self._pool
        # A request that trickles in must not cause a handover per packet.
        expected_size = min(len(view), self.received_size) if self.is_drained else len(view)
        if pool is None or not self.stream.is_open or not pool.wants(expected_size // BYTES_PER_US):
            return False
        self.is_bulk = self.is_bulk or expected_size >= PIECE_SIZE
        self.received_size, self.is_drained = 0, True
        self.stream.lend(pool, partial(self._receive, view), on_received)
        return True

    def _receive(self, view: memoryview) -> None:
        self.received_size = self.stream.fill(view[:TASK_BYTES_MAX], _scratch())
        view.release()

    def send(self, connection: FrameConnection) -> bool:
        """Work on the bytes and file ranges at the front of the queue. Returns False if the caller must wait for the stream.

        Raises:
            OSError: the connection was lost, or a file could not be read.
        """
        stream = self.stream
        assert not stream.is_busy
        stream.raise_failure()
        if not self._encrypted_size:
            pieces: list[bytes | FileRange] = []
            size = -self._skipped_size
            for piece in connection.outgoing:
                if size >= TASK_BYTES_MAX or not isinstance(piece, (bytes, FileRange)):
                    break
                pieces.append(piece)
                size += _size_of(piece)
            self.is_bulk = self.is_bulk or size >= PIECE_SIZE
            if self._pool is not None and size > 0 and self._pool.wants(size // BYTES_PER_US):
                stream.lend(self._pool, partial(self._encrypt, pieces), None)
                return False
            self._encrypt(pieces)
        self._dequeue(connection)
        return not stream.is_busy

    def _encrypt(self, pieces: list[bytes | FileRange]) -> None:
        """Encrypt and send until the socket is full."""
        first = pieces[0]
        if len(pieces) == 1 and isinstance(first, bytes) and len(first) <= PIECE_SIZE and not self._skipped_size:
            self.stream.write(first)
            self._encrypted_size = len(first)
            return
        buffer = _scratch()
        index, position, has_room = 0, self._skipped_size, True
        while has_room and index < len(pieces) and self._encrypted_size < TASK_BYTES_MAX:
            size, index, position = _gather(pieces, index, position, buffer)
            has_room = self.stream.write(buffer[:size])
            self._encrypted_size += size

    def _dequeue(self, connection: FrameConnection) -> None:
        connection.outgoing_size -= self._encrypted_size
        size = self._skipped_size + self._encrypted_size
        count = 0
        for piece in connection.outgoing:
            if not isinstance(piece, (bytes, FileRange)) or _size_of(piece) > size:
                break
            size -= _size_of(piece)
            count += 1
        del connection.outgoing[:count]
        self._skipped_size, self._encrypted_size = size, 0


def _size_of(piece: bytes | FileRange) -> int:
    return piece.size if isinstance(piece, FileRange) else len(piece)


def _gather(pieces: list[bytes | FileRange], index: int, position: int, buffer: memoryview) -> tuple[int, int, int]:
    """Fill `buffer`, starting at `position` of piece `index`. Returns the size, and the index and position at which to continue.

    Raises:
        OSError: a file could not be read, or has shrunk since the response was built.
    """
    reads: list[Read] = []
    filled = 0
    while index < len(pieces) and filled < PIECE_SIZE:
        piece = pieces[index]
        size = min(_size_of(piece) - position, PIECE_SIZE - filled)
        if isinstance(piece, bytes):
            buffer[filled : filled + size] = piece[position : position + size]
        elif (descriptor := piece.file.fileno()) is not None:
            reads.append((descriptor, piece.position + position, size, filled))
        else:
            data = piece.file.pread(size, piece.position + position)
            if len(data) < size:
                raise OSError(f"{piece.file!r} ends before position {piece.position + piece.size}")
            buffer[filled : filled + size] = data
        filled += size
        position += size
        if position == _size_of(piece):
            index, position = index + 1, 0
    if reads and not read_into(buffer, reads):
        raise OSError("a log file ends before the records of the response")
    return filled, index, position
