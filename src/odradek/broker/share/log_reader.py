"""Reads a partition's log for a share partition: finds the batches at an offset without reading their records.

Only batch headers are read, and only as far as the acquisition can reach. The records are then sent with `sendfile`. The event loop never
waits for a disk or for remote storage: if the data is not in memory, `open` or `scan` starts loading it and returns None, and `on_loaded`
is called later. One load runs at a time, whatever the number of waiting members.

Memory: a share partition that reads from remote storage holds one read of `LOAD_BYTES`, or one batch if that is larger.

mypyc compiles this module.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from struct import Struct
from typing import TYPE_CHECKING, Final, cast, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, RequestRefused, StorageFailure
from odradek.broker.fetch.cold_reads import ColdReads
from odradek.broker.fetch.plan import FetchParameters, PartitionFetch, PartitionResult, RemoteRange
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.broker.share.acquisition import FetchedBatches
from odradek.net.output import FileRange, View
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, LENGTH_END, parse_header
from odradek.records.visibility import AbortedProducer, Visibility
from odradek.storage.errors import NotInMemory
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.filesystem import File
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.segment.log_slice import LogSlice

if TYPE_CHECKING:
    from odradek.broker.fetch.remote_fetch import RemoteFetches

# How much is loaded from the disk or from remote storage at a time.
LOAD_BYTES: Final = 1 << 20
# Small batches are scanned in blocks of this size. For larger ones, only the header is read.
BLOCK_BYTES: Final = 16 << 10
SMALL_BATCH_BYTES: Final = 4 << 10
# Under memory pressure, pages can be evicted before they are read. After this many loads in a row, the read blocks on the disk.
LOADS_MAX: Final = 5
WHOLE_SEGMENT: Final = 1 << 40

# The base offset, length, magic and last offset delta of a batch.
_BOUNDS: Final = Struct(">qi4xb6xi")


@final
class Source:
    """Complete batches in a segment file or in memory. `aborted` is set for remote data, which comes with its aborted transactions."""

    __slots__ = ("aborted", "file", "has_more", "position", "size", "view")

    def __init__(self, file: File, position: int, size: int, has_more: bool) -> None:
        """`has_more` means that the readable records continue in another segment."""
        self.file = file
        self.position = position
        self.size = size
        self.has_more = has_more
        self.view: View | None = None
        self.aborted: list[AbortedProducer] | None = None


@final
class Scan:
    """The batches found in `source`. `positions` has the start of each batch and the end of the last one."""

    __slots__ = ("batches", "positions", "source")

    def __init__(self, source: Source) -> None:
        self.source = source
        self.batches = FetchedBatches()
        self.positions: list[int] = []

    def range_of(self, first_offset: int, last_offset: int) -> FileRange:
        """Return the batches that overlap the offsets. If compaction has removed all of those, the next batch is returned."""
        first = bisect_left(self.batches.last_offsets, first_offset)
        end = max(bisect_right(self.batches.first_offsets, last_offset), first + 1)
        return FileRange(self.source.file, self.positions[first], self.positions[end] - self.positions[first], self.source.view)


@final
class _RemoteData:
    """The result of a remote read. It serves the offsets from `first_offset` to `last_offset`."""

    __slots__ = ("first_offset", "is_committed", "last_offset", "source")

    def __init__(self, source: Source, first_offset: int, last_offset: int, is_committed: bool) -> None:
        self.source = source
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.is_committed = is_committed


@final
class LogReader:
    """Reads one partition for one share group."""

    __slots__ = (
        "_cold_reads",
        "_loads_count",
        "_on_loaded",
        "_partition",
        "_purgatory",
        "_remote_data",
        "_remote_error",
        "_remote_fetches",
        "is_loading",
    )

    def __init__(
        self,
        partition: Partition,
        cold_reads: ColdReads,
        remote_fetches: RemoteFetches | None,
        purgatory: Purgatory,
        on_loaded: Callable[[], None],
    ) -> None:
        self._partition = partition
        self._cold_reads = cold_reads
        self._remote_fetches = remote_fetches
        self._purgatory = purgatory
        self._on_loaded = on_loaded
        self._remote_data: _RemoteData | None = None
        self._remote_error = NO_ERROR
        self._loads_count = 0
        self.is_loading = False

    def open(self, offset: int, is_committed: bool) -> Source | None:
        """Return the data from `offset` on, or None if there is none yet. `offset` must not be below the log start offset.

        Raises:
            RequestRefused: the disk or remote storage has failed.
        """
        log = self._partition.log
        upper_bound = self._partition.consumer_end(is_committed)
        if offset >= upper_bound or self.is_loading:
            return None
        if offset < log.segments.first.base_offset:
            return self._open_remote(offset, upper_bound, is_committed)
        self._remote_data = None
        try:
            found = log.read(offset, WHOLE_SEGMENT, upper_bound=upper_bound, never_waits=self._loads_count < LOADS_MAX)
        except NotInMemory as missing:
            pages = missing.pages
            self._warm(ColdPages(pages.file, pages.position, min(pages.size, LOAD_BYTES)))
            return None
        except StorageFailure as error:
            raise RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR) from error
        return Source(found.file, found.position, found.size, found.next_offset < upper_bound) if found.size else None

    def scan(
        self, source: Source, offset: int, last_wanted: Callable[[int], int], bytes_max: int, *, at_least_one: bool, is_committed: bool
    ) -> Scan | None:
        """Find the batches from `offset` to `last_wanted(first offset found)`, within `bytes_max`. Returns None if there are none yet.

        Raises:
            RequestRefused: the disk has failed, or the log is corrupt.
        """
        never_waits = self._loads_count < LOADS_MAX
        log = self._partition.log
        try:
            scan = _scan(source, offset, last_wanted, bytes_max, at_least_one, never_waits)
            if not scan.positions:
                return None
            position, size = scan.positions[0], scan.positions[-1] - scan.positions[0]
            # Records past the recovery point are nearly always cached.
            if never_waits and offset < log.recovery_point and LogSlice(source.file, position, size, 0).is_cold():
                raise NotInMemory(ColdPages(source.file, position, size))
            # The remote reader has verified its data.
            if offset < log.trusted_offset and source.aborted is None:
                intact = log.verified(LogSlice(source.file, position, size, scan.batches.last_offsets[-1] + 1), offset, never_waits)
                if intact.size < size:
                    scan = _scan(Source(source.file, position, intact.size, True), offset, last_wanted, bytes_max, at_least_one, False)
            if is_committed:
                aborted = source.aborted
                if aborted is None:
                    found = log.aborted_transactions(offset, scan.batches.last_offsets[-1] + 1, never_waits=never_waits)
                    aborted = [AbortedProducer(it.first_offset, it.producer_id) for it in found]
                if aborted:
                    scan.batches.aborted = _aborted_ranges(source, scan.positions[-1], aborted)
        except NotInMemory as missing:
            pages = missing.pages
            if pages.check is not None:
                self._warm(pages)
                return None
            log.distrust(offset)
            ahead = min(LOAD_BYTES, source.position + source.size - pages.position) if pages.file is source.file else 0
            self._warm(ColdPages(pages.file, pages.position, max(pages.size, ahead)))
            return None
        except CorruptRecords as error:
            raise RequestRefused(ErrorCode.CORRUPT_MESSAGE) from error
        except (OSError, StorageFailure) as error:
            raise RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR) from error
        self._loads_count = 0
        return scan

    def _warm(self, pages: ColdPages) -> None:
        self._loads_count += 1
        self.is_loading = True
        self._cold_reads.warm([pages], self._finish_load)

    def _finish_load(self) -> None:
        self.is_loading = False
        self._on_loaded()

    def _open_remote(self, offset: int, upper_bound: int, is_committed: bool) -> Source | None:
        if not self._has_remote(offset, is_committed) and self._remote_error == NO_ERROR:
            self._load_remote(offset, upper_bound, is_committed)
        if self._remote_error != NO_ERROR:
            error, self._remote_error = self._remote_error, NO_ERROR
            raise RequestRefused(error)
        return self._remote_data.source if self._remote_data is not None and self._has_remote(offset, is_committed) else None

    def _has_remote(self, offset: int, is_committed: bool) -> bool:
        data = self._remote_data
        return data is not None and data.first_offset <= offset <= data.last_offset and data.is_committed == is_committed

    def _load_remote(self, offset: int, upper_bound: int, is_committed: bool) -> None:
        """Start a remote read. It finishes before this returns if the data was read ahead."""
        fetches, partition = self._remote_fetches, self._partition
        if fetches is None or fetches.is_throttled:
            return
        wanted = PartitionResult(PartitionFetch("", partition.topic_id, partition.index, offset, LOAD_BYTES), partition, NO_ERROR)
        wanted.remote = RemoteRange(offset, LOAD_BYTES, upper_bound, True)
        wanted.aborted = [] if is_committed else None
        parameters = FetchParameters(
            replica_id=-1, wait_max_ms=0, bytes_min=1, bytes_max=LOAD_BYTES, isolation_level=int(is_committed), is_leader_required=True
        )
        # If the offset is in a gap before the local log, one local read follows. That is too rare to need a load of its own.
        parameters.never_waits = False

        def finish() -> None:
            was_waiting, self.is_loading = self.is_loading, False
            self._keep_remote(remote.fill([wanted])[0], offset, is_committed)
            if was_waiting:
                self._on_loaded()

        self._remote_data = None
        remote = fetches.make(parameters, finish)
        remote.begin([wanted], self._purgatory)
        self.is_loading = not remote.is_over

    def _keep_remote(self, result: PartitionResult, offset: int, is_committed: bool) -> None:
        records = result.records
        if result.error != NO_ERROR:
            # The log start offset is about to pass an offset that is out of range, and the share partition follows it.
            self._remote_error = NO_ERROR if result.error == ErrorCode.OFFSET_OUT_OF_RANGE else ErrorCode(result.error)
        elif records is not None:
            source = Source(cast(File, records.file), records.position, records.size, True)
            source.view = records.view
            source.aborted = [AbortedProducer(first_offset, producer_id) for producer_id, first_offset in result.aborted or ()]
            try:
                last_offsets = _scan(source, offset, lambda _: 1 << 63, source.size, True, False).batches.last_offsets
            except CorruptRecords:
                self._remote_error = ErrorCode.CORRUPT_MESSAGE
                return
            if last_offsets:
                self._remote_data = _RemoteData(source, offset, last_offsets[-1], is_committed)


def _scan(source: Source, offset: int, last_wanted: Callable[[int], int], bytes_max: int, at_least_one: bool, never_waits: bool) -> Scan:
    """Read batch headers. A page that is not cached ends the scan, or raises NotInMemory if no batch has been found yet."""
    scan = Scan(source)
    positions, first_offsets, last_offsets = scan.positions, scan.batches.first_offsets, scan.batches.last_offsets
    position, end = source.position, source.position + source.size
    block, block_position = b"", position
    size = SMALL_BATCH_BYTES
    last_offset_wanted = offset
    while position < end:
        index = position - block_position
        if index + _BOUNDS.size > len(block):
            try:
                block = read_part(source.file, BLOCK_BYTES if size < SMALL_BATCH_BYTES else _BOUNDS.size, position, never_waits)
            except NotInMemory:
                if not positions:
                    raise
                break
            block_position, index = position, 0
            if len(block) < _BOUNDS.size:
                raise CorruptRecords("the file ends inside the header of a batch")
        first_offset, length, magic, last_offset_delta = _BOUNDS.unpack_from(block, index)
        size = length + LENGTH_END
        if magic != CURRENT_MAGIC or size < HEADER_SIZE or position + size > end:
            raise CorruptRecords(f"not a batch of magic 2: magic {magic}, length {length}")
        last_offset = first_offset + last_offset_delta
        if last_offset >= offset:
            bytes_max -= size
            if bytes_max < 0 and (positions or not at_least_one):
                break
            if not positions:
                last_offset_wanted = last_wanted(max(first_offset, offset))
            positions.append(position)
            first_offsets.append(first_offset)
            last_offsets.append(last_offset)
        position += size
        if last_offset >= last_offset_wanted:
            break
    if positions:
        positions.append(position)
    return scan


def _aborted_ranges(source: Source, end: int, aborted: list[AbortedProducer]) -> list[tuple[int, int]]:
    """Return the offsets of the aborted batches before the position `end`. Markers are not included: consumers report them as gaps."""
    visibility = Visibility(aborted)
    ranges = []
    position = source.position
    while position < end:
        data = source.file.pread(HEADER_SIZE, position)
        header = parse_header(data, 0)
        if header.is_control():
            visibility.shows(source.file.pread(header.size, position), 0, header)
        elif not visibility.shows(data, 0, header):
            ranges.append((header.base_offset, header.last_offset()))
        position += header.size
    return ranges
