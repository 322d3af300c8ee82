"""A TLS layer between a socket and its transport. The transport uses it as both its `Socket` and its `Readiness`.

OpenSSL encrypts and decrypts through memory BIOs. Plaintext can therefore be buffered here without epoll knowing, so this class calls the
transport's read callback for it. Plaintext connections do not use this module.

Encryption cannot be undone, so the stream keeps the ciphertext that the socket did not accept, and sends it when it can. It takes no more
plaintext until then.

An OpenSSL connection is not thread-safe. While the stream is lent to a worker, the event loop uses neither it nor its socket, and a
`close` takes effect when the worker is done.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, final

from odradek.net.network import Socket
from odradek.net.readiness import Callback, Readiness
from odradek.net.tls_records import DRAINED, ENDED, new_connection
from odradek.net.tls_refusal import TlsFailure, refusal_of
from odradek.net.workers import WorkerPool

log = logging.getLogger("odradek.net")

# The chunk size for encrypting and sending, chosen to stay in the CPU cache. Twice the size costs 25% more, and eight times the size costs
# twice as much.
PIECE_SIZE: Final = 128 << 10
# A full TLS record with its overhead.
RECORD_SIZE: Final = 17 << 10
# With less room, another read is left to the next call. It would usually find an incomplete record and raise an exception.
READ_ROOM_MIN: Final = 2 << 10
# OpenSSL responds to each renegotiation request with an alert. Without a limit, these would pile up for a peer that does not read.
CONTROL_REPLY_BYTES_MAX: Final = 64 << 10


@final
class TlsStream:
    """A TLS connection. `on_secured` is called once, after the handshake and before any data is read."""

    def __init__(
        self,
        plain: Socket,
        context: ssl.SSLContext,
        readiness: Readiness,
        call_soon: Callable[[Callback], object],
        *,
        is_server: bool,
        server_host: str | None = None,
        handshakes: WorkerPool | None = None,
    ) -> None:
        """A server's handshake runs in the pool `handshakes`. A client calls `shake_hands`."""
        self._handshakes = handshakes
        self._is_lent = False
        self._is_closed = False
        # What a worker or a delayed send has raised. Every later read and write raises it.
        self._failure: OSError | None = None
        self._socket = plain
        self._readiness = readiness
        self._call_soon = call_soon
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        wrap_bio = partial(context.wrap_bio, self._incoming, self._outgoing, server_side=is_server, server_hostname=server_host)
        self._tls, self._decrypt_records = new_connection(wrap_bio)
        self._ciphertext = b""
        self._control_reply_size = 0
        self.is_secured = False
        self._has_ended = False
        # Whether plaintext may be buffered even though the socket is not readable.
        self._has_more = False
        self._reader: Callback | None = None
        self._writer: Callback | None = None
        self._is_watching_reader = False
        self._is_watching_writer = False
        self.on_secured: Callable[[ssl.SSLObject], None] = lambda _: None

    def shake_hands(self) -> bool:
        """Advance the handshake and return whether it is complete. If not, call again when the socket is readable.

        Raises:
            OSError: the connection was lost, or one side rejected the other.
        """
        with suppress(BlockingIOError):
            self._receive(memoryview(bytearray(RECORD_SIZE)))
        try:
            self._tls.do_handshake()
            self.is_secured = self._has_more = True
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self._flush_in_vain()
            raise refusal_of(error) from error
        if self._has_ended and not self.is_secured:
            raise refusal_of(ssl.SSLEOFError())
        self._flush_in_vain()
        return self.is_secured

    def _after_handshake_step(self) -> None:
        if self.is_secured:
            # The callback refers to the connection, which refers to this stream.
            on_secured, self.on_secured = self.on_secured, lambda _: None
            on_secured(self._tls)

    # Workers

    @property
    def is_open(self) -> bool:
        """Whether more input can arrive."""
        return not self._has_ended and self._failure is None

    @property
    def is_busy(self) -> bool:
        """Whether a worker has the stream or ciphertext is waiting. The write callback runs when that is over."""
        return self._is_lent or len(self._ciphertext) > 0

    @property
    def unsent_size(self) -> int:
        return len(self._ciphertext)

    def lend(self, pool: WorkerPool, work: Callable[[], object], on_received: Callback | None) -> None:
        """Run `work` in `pool`. If it reads, `on_received` follows on the event loop, unless it fails or the stream is closed."""
        assert not self._is_lent
        self._is_lent = True
        self._watch_writer()
        if on_received is not None:
            self._watch_reader()
        pool.submit(partial(self._run_lent, work), partial(self._on_returned, on_received))

    def _run_lent(self, work: Callable[[], object]) -> None:
        if not self._is_closed:
            work()

    def _on_returned(self, on_received: Callback | None, error: BaseException | None) -> None:
        self._is_lent = False
        if self._is_closed:
            self.close()
            return
        if error is not None:
            self._fail(error)
        elif on_received is not None:
            try:
                on_received()
            except Exception as failure:  # such as a certificate that maps to no principal
                self._fail(failure)
        if self._writer is not None and not self.is_busy:
            self._writer()
        else:
            self._watch_writer()
        self._watch_reader()

    def _fail(self, error: BaseException) -> None:
        if not isinstance(error, OSError):
            log.error("a connection failed unexpectedly", exc_info=error)
            error = OSError(repr(error))
        self._failure, self._ciphertext, self._has_more = error.with_traceback(None), b"", True

    def raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    def fill(self, view: memoryview, scratch: memoryview) -> int:
        """Read plaintext until `view` is full or nothing more has arrived. Returns its size."""
        filled = 0
        while filled < len(view):
            if not self._has_more:
                try:
                    self._receive(scratch)
                except BlockingIOError:
                    break
            filled += max(0, self._decrypt(view[filled:]))
            if self._has_ended:
                # The next `recv_into` reports the end.
                self._has_more = True
                break
        return filled

    def write(self, data: bytes | memoryview) -> bool:
        """Encrypt all of `data`. Returns whether the socket has accepted all of it."""
        size = 0
        while size < len(data):
            size += self._tls.write(data[size:] if size else data)
        return self._flush()

    # Socket interface

    def recv_into(self, buffer: bytearray | memoryview, /) -> int:
        """Read plaintext. Return 0 at the end of the stream.

        Raises:
            BlockingIOError: no plaintext is available yet.
            OSError: the connection was lost, or one side rejected the other. The message gives the reason.
        """
        if self._is_lent:
            raise BlockingIOError
        self.raise_failure()
        if not self.is_secured:
            assert self._handshakes is not None
            self.lend(self._handshakes, self.shake_hands, self._after_handshake_step)
            raise BlockingIOError
        view = memoryview(buffer)
        if not self._has_more:
            self._receive(view if len(view) >= READ_ROOM_MIN else memoryview(bytearray(RECORD_SIZE)))
        size = self._decrypt(view)
        if size < 0 and not self._has_ended:
            raise BlockingIOError
        return max(size, 0)

    def _decrypt(self, view: memoryview) -> int:
        try:
            size = self._read(view)
        except ssl.SSLError as error:
            raise refusal_of(error) from error
        finally:
            if self._outgoing.pending:
                self._control_reply_size += self._outgoing.pending
                self._flush_in_vain()
        if self._control_reply_size > CONTROL_REPLY_BYTES_MAX:
            raise TlsFailure("the peer sent too many TLS renegotiation or key update requests")
        return size

    def _receive(self, view: memoryview) -> None:
        """Receive ciphertext into the plaintext buffer. OpenSSL copies it before it writes any plaintext there."""
        size = self._socket.recv_into(view)
        if size == 0:
            # OpenSSL is not told, because it would then fail the writes of the pending responses.
            self._has_ended = True
        else:
            self._incoming.write(view[:size])

    def _read(self, view: memoryview) -> int:
        """Decrypt as much as fits into `view`. Return -1 if no plaintext is available."""
        if self._incoming.pending > RECORD_SIZE:
            return self._read_many(view)
        # The type stubs only declare the variant that returns bytes.
        read: Callable[..., Any] = self._tls.read
        filled = 0
        self._has_more = True
        while filled < len(view):
            try:
                size = int(read(len(view) - filled, view[filled:]))
            except ssl.SSLWantReadError:
                self._has_more = False
                break
            except ssl.SSLZeroReturnError, ssl.SSLEOFError:
                size = 0
            if size == 0:
                self._has_ended = True
                self._has_more = filled > 0
                return filled
            filled += size
            if not self._incoming.pending and not self._tls.pending() and not self._has_ended:
                # Another read would only raise an exception, which costs more than decrypting a small request.
                self._has_more = False
                break
            if len(view) - filled < READ_ROOM_MIN:
                break
        return filled or -1

    def _read_many(self, view: memoryview) -> int:
        """Like `_read`, for more than one TLS record."""
        self._has_more = True
        size, state = self._decrypt_records(view)
        if state == ENDED:
            self._has_ended = True
            self._has_more = size > 0
            return size
        is_exhausted = not self._incoming.pending and not self._tls.pending() and not self._has_ended
        if state == DRAINED or is_exhausted:
            self._has_more = False
        return size or -1

    def send(self, data: bytes | memoryview, flags: int = 0, /) -> int:
        """Encrypt and send one piece of `data`, and return its size.

        Raises:
            BlockingIOError: the socket is full.
        """
        self.raise_failure()
        if self._is_lent or (self._ciphertext and not self._flush()):
            raise BlockingIOError
        self.write(data[:PIECE_SIZE])
        return min(len(data), PIECE_SIZE)

    def _flush(self) -> bool:
        """Send as much ciphertext as the socket accepts. Return whether all of it was sent."""
        new = self._outgoing.read()
        ciphertext = self._ciphertext + new if self._ciphertext else new
        try:
            sent = self._socket.send(ciphertext) if ciphertext else 0
        except BlockingIOError, InterruptedError:
            sent = 0
        self._ciphertext = ciphertext[sent:]
        self._watch_writer()
        return not self._ciphertext

    def shutdown(self, how: int, /) -> None:
        """Send close_notify and shut down the socket."""
        self._say_goodbye()
        self._socket.shutdown(how)

    def close(self) -> None:
        self._reader, self._writer, self._is_closed = None, None, True
        self._watch_reader()
        if self._is_lent:
            return
        self._say_goodbye()
        # The failure's traceback refers to this stream.
        self._ciphertext, self._failure = b"", None
        self._watch_writer()
        self._socket.close()

    def _say_goodbye(self) -> None:
        try:
            if self.is_secured:
                self._tls.unwrap()
        except ssl.SSLError, ValueError:
            pass
        self._flush_in_vain()

    def _flush_in_vain(self) -> None:
        """Send pending TLS messages and ignore errors: if the peer has closed, its data is still worth reading."""
        try:
            self._flush()
        except OSError:
            self._ciphertext = b""

    def fileno(self) -> int:
        return self._socket.fileno()

    def accept(self) -> tuple[Socket, Any]:
        return self._socket.accept()

    def getsockname(self) -> Any:
        return self._socket.getsockname()

    def setblocking(self, flag: bool, /) -> None:
        self._socket.setblocking(flag)

    def setsockopt(self, level: int, name: int, value: int, /) -> None:
        self._socket.setsockopt(level, name, value)

    # Readiness interface

    def add_reader(self, descriptor: int, callback: Callback, /) -> None:
        """Call `callback` when there is plaintext."""
        self._reader = callback
        self._watch_reader()

    def remove_reader(self, descriptor: int, /) -> None:
        self._reader = None
        self._watch_reader()

    def add_writer(self, descriptor: int, callback: Callback, /) -> None:
        """Call `callback` when the stream is writable."""
        self._writer = callback
        self._watch_writer()

    def remove_writer(self, descriptor: int, /) -> None:
        self._writer = None
        self._watch_writer()

    def _on_readable(self) -> None:
        while self._reader is not None:
            if self._is_lent:
                self._watch_reader()
                return
            self._reader()
            if not self._has_more:
                return

    def _watch_reader(self) -> None:
        is_wanted = not self._is_lent and self._reader is not None
        if is_wanted and self._has_more:
            self._call_soon(self._on_readable)
        if is_wanted == self._is_watching_reader:
            return
        self._is_watching_reader = is_wanted
        if is_wanted:
            self._readiness.add_reader(self._socket.fileno(), self._on_readable)
        else:
            self._readiness.remove_reader(self._socket.fileno())

    def _watch_writer(self) -> None:
        """In a worker this changes nothing, because `lend` has stopped watching."""
        is_wanted = not self._is_lent and (self._writer is not None or bool(self._ciphertext))
        if is_wanted == self._is_watching_writer:
            return
        self._is_watching_writer = is_wanted
        if is_wanted:
            self._readiness.add_writer(self._socket.fileno(), self._on_writable)
        else:
            self._readiness.remove_writer(self._socket.fileno())

    def _on_writable(self) -> None:
        if self._is_lent:
            return
        try:
            self._flush()
        except OSError as error:
            self._fail(error)
            self._watch_writer()
        if not self._ciphertext and self._writer is not None:
            self._writer()
