"""Reads the batches of remote segments in pieces, with read-ahead.

A store takes milliseconds to start responding, so pieces are requested before a reader needs them. The read-ahead grows while a reader
stays sequential: several pieces, or a whole small segment, then share one request, which is cheaper. Pieces have fixed positions in their
segments, so readers of the same records share them, and a reader that timed out finds its piece on its next fetch. The data stays in the
store library's buffers and is sent from there (`HeldRange`).

No reader waits for work that has not started. A reader that needs a planned piece reads it itself, which rules out a deadlock on the thread
pool. Read-ahead uses only idle threads: `read_later` returns False if there is none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from threading import Event, Lock
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.storage.tiered.reading.read_only_file import HeldRange
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import NotInStore, SegmentStore

# Large enough to hide the store's latency, and small enough that the first records arrive quickly.
PIECE_BYTES: Final = 8 << 20
# The read-ahead for a sequential reader, and for a new one.
PIECES_AHEAD_MAX: Final = 4
PIECES_AHEAD_AT_FIRST: Final = 1
# With this many pieces ahead, no more are planned, so that the next request again covers several pieces.
PIECES_AHEAD_ENOUGH: Final = 2
READ_AHEAD_BYTES: Final = PIECES_AHEAD_ENOUGH * PIECE_BYTES
# The limit for all segments together. It holds the read-ahead of several readers; further readers still work, piece by piece.
CACHED_BYTES_MAX: Final = 128 << 20

ReadLater = Callable[[Callable[[], None]], bool]


@final
class _Piece:
    """A piece that is planned, being read, or cached. The thread that sets `is_begun` reads it."""

    __slots__ = ("chunks", "error", "is_begun", "is_done", "is_wanted")

    def __init__(self) -> None:
        self.is_begun = False
        # Whether a reader has reached this piece.
        self.is_wanted = False
        self.is_done = Event()
        self.chunks: list[memoryview] = []
        self.error: Exception | None = None

    @property
    def is_there(self) -> bool:
        return self.is_done.is_set() and self.error is None


@final
class SegmentPieces:
    """The pieces of all segments that are read from `store`. May be called from any thread."""

    __slots__ = ("_lock", "_piece_bytes", "_pieces", "_pieces_max", "_read_later", "_store")

    def __init__(
        self, store: SegmentStore, read_later: ReadLater, *, piece_bytes: int = PIECE_BYTES, cached_bytes_max: int = CACHED_BYTES_MAX
    ) -> None:
        """`read_later` runs a function in a thread, unless all threads are busy."""
        self._store = store
        self._read_later = read_later
        self._piece_bytes = piece_bytes
        self._pieces_max = max(1, cached_bytes_max // piece_bytes)
        self._lock = Lock()
        # By segment and number, most recently used last.
        self._pieces: OrderedDict[tuple[Uuid, int], _Piece] = OrderedDict()

    def hold(self, segment: RemoteSegment, start: int, end: int) -> HeldRange:
        """The bytes of the segment's log in [`start`, `end`), clipped to its size.

        Raises:
            StoreError: the read failed. The next call retries it.
        """
        numbers = self._numbers(segment, start, end)
        return self._cut(segment, numbers, start, end, [self._piece(segment, number) for number in numbers])

    def hold_cached(self, segment: RemoteSegment, start: int, end: int) -> HeldRange | None:
        """Like `hold`, but never waits for the store. Returns None unless the whole range is in memory."""
        numbers = self._numbers(segment, start, end)
        pieces = []
        with self._lock:
            for number in numbers:
                piece = self._pieces.get((segment.segment_id, number))
                if piece is None or not piece.is_there:
                    return None
                pieces.append(piece)
            for number, piece in zip(numbers, pieces, strict=True):
                self._pieces.move_to_end((segment.segment_id, number))
                piece.is_wanted = True
        return self._cut(segment, numbers, start, end, pieces)

    def expect(self, segment: RemoteSegment) -> None:
        """Prefetch the start of a segment, because a reader is near the end of the previous one."""
        if segment.size:
            self._plan(segment, 0, self._ahead_max(segment))

    def _count(self, segment: RemoteSegment) -> int:
        """How many pieces the segment has."""
        return -(-segment.size // self._piece_bytes)

    def _numbers(self, segment: RemoteSegment, start: int, end: int) -> range:
        """The numbers of the pieces that cover the range."""
        end = min(end, segment.size)
        return range(start // self._piece_bytes, (end - 1) // self._piece_bytes + 1) if start < end else range(0)

    def _cut(self, segment: RemoteSegment, numbers: range, start: int, end: int, pieces: Sequence[_Piece]) -> HeldRange:
        chunks = []
        for number, piece in zip(numbers, pieces, strict=True):
            position = number * self._piece_bytes
            for chunk in piece.chunks:
                if position >= end:
                    break
                if position + len(chunk) > start:
                    chunks.append(chunk[max(0, start - position) : end - position])
                position += len(chunk)
        if numbers:
            self._read_ahead(segment, numbers[-1])
        return HeldRange(chunks)

    def _piece(self, segment: RemoteSegment, number: int) -> _Piece:
        key = (segment.segment_id, number)
        with self._lock:
            piece = self._pieces.get(key)
            if piece is None:
                piece = self._pieces[key] = _Piece()
                self._evict()
            self._pieces.move_to_end(key)
            piece.is_wanted = True
        self._fetch(segment, number, [piece])
        piece.is_done.wait()
        if piece.error is not None:
            raise piece.error
        return piece

    def _read_ahead(self, segment: RemoteSegment, number: int) -> None:
        """Plan the pieces after piece `number`, which a reader has just received."""
        segment_id = segment.segment_id
        with self._lock:
            before = self._pieces.get((segment_id, number - 1))
            is_in_order = number == 0 or (before is not None and before.is_wanted)
            enough = PIECES_AHEAD_ENOUGH if is_in_order else PIECES_AHEAD_AT_FIRST
            behind = range(number + 1, min(number + 1 + enough, self._count(segment)))
            missing = next((it for it in behind if (segment_id, it) not in self._pieces), None)
        if missing is not None:
            self._plan(segment, missing, number + 1 + (self._ahead_max(segment) if is_in_order else PIECES_AHEAD_AT_FIRST))

    def _ahead_max(self, segment: RemoteSegment) -> int:
        """The read-ahead for this segment, limited so that it does not evict the pieces that other readers need next."""
        with self._lock:
            read_ahead = {segment_id for (segment_id, _), piece in self._pieces.items() if not piece.is_wanted}
        return max(1, min(PIECES_AHEAD_MAX, self._pieces_max // (2 * len(read_ahead | {segment.segment_id}))))

    def _plan(self, segment: RemoteSegment, first: int, end: int) -> None:
        """Schedule the pieces in [`first`, `end`) on an idle thread, up to the first one that is already planned."""
        end = min(end, self._count(segment))
        with self._lock:
            missing = list(takewhile(lambda number: (segment.segment_id, number) not in self._pieces, range(first, end)))
            if not missing:
                return
            planned = [_Piece() for _ in missing]
            self._pieces.update(zip([(segment.segment_id, number) for number in missing], planned, strict=True))
        is_accepted = self._read_later(lambda: self._fetch(segment, first, planned))
        with self._lock:
            if is_accepted:
                self._evict()
                return
            for number, piece in zip(missing, planned, strict=True):
                if not piece.is_begun:
                    self._pieces.pop((segment.segment_id, number), None)

    def _fetch(self, segment: RemoteSegment, first: int, pieces: Sequence[_Piece]) -> None:
        """Read the pieces from number `first` on, skipping those that another thread has started."""
        position = 0
        while position < len(pieces):
            with self._lock:
                mine = list(takewhile(lambda piece: not piece.is_begun, pieces[position:]))
                for piece in mine:
                    piece.is_begun = True
            if mine:
                self._read_in_order(segment, first + position, mine)
            position += len(mine) + 1

    def _read_in_order(self, segment: RemoteSegment, first: int, pieces: Sequence[_Piece]) -> None:
        """Read the pieces with one request. Each is usable as soon as it arrives."""
        start = first * self._piece_bytes
        end = min(start + len(pieces) * self._piece_bytes, segment.size)
        try:
            self._fill(pieces, self._store.stream(segment, start, end))
            size = sum(len(chunk) for piece in pieces for chunk in piece.chunks)
            if size < end - start:
                # The short pieces must not stay cached, or reads would keep failing after the object is restored.
                raise NotInStore(f"the remote store has only {start + size} of the {segment.size} bytes of segment {segment}")
        except Exception as error:  # every reader that waits for a piece gets it
            for number, piece in enumerate(pieces, first):
                if not piece.is_done.is_set():
                    piece.error = error
                    with self._lock:
                        self._pieces.pop((segment.segment_id, number), None)
        finally:
            for piece in pieces:
                piece.is_done.set()

    def _fill(self, pieces: Sequence[_Piece], chunks: Iterator[bytes | memoryview]) -> None:
        remaining = iter(pieces)
        piece, room = next(remaining), self._piece_bytes
        for chunk in chunks:
            view = memoryview(chunk)
            while view:
                piece.chunks.append(view[:room])
                view, room = view[room:], room - min(room, len(view))
                if not room:
                    piece.is_done.set()
                    following = next(remaining, None)
                    if following is None:
                        return
                    piece, room = following, self._piece_bytes

    def _evict(self) -> None:
        """Evict the least recently used pieces. Readers that hold one keep it."""
        while len(self._pieces) > self._pieces_max:
            self._pieces.popitem(last=False)
