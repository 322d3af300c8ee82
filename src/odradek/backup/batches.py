"""Streams the record batches of a point, in one pass over its base and entries, with bounded memory.

    for (topic_id, index), batches in read_batches(reader, state, {key: 0}, threads):
        ...

Each partition's batches arrive in the order of their offsets, and are exactly those from its log start to its end at the point.
The first batch can start before the log start, as in a segment file. Partitions are interleaved.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Executor, Future
from typing import Final, NamedTuple, TypeVar

from odradek.backup.errors import BackupError
from odradek.backup.format import Base, Entry, Truncation
from odradek.backup.passwords import opened_batches
from odradek.backup.reader import ClusterState, HistoryReader, Located, Opened, located_extents
from odradek.base.backoff import Backoff
from odradek.records.batch import iterate_batches
from odradek.standby.snapshot import PartitionKey
from odradek.storage.tiered.store import StoreUnavailable

Task = TypeVar("Task")
Result = TypeVar("Result")

HEADERS_AHEAD: Final = 32
READS_AHEAD: Final = 6
READ_BYTES_MAX: Final = 8 << 20
# The store's library also retries each request for some seconds.
ATTEMPTS_MAX: Final = 6
RETRY_S: Final = Backoff(0.25, 5.0)


class Wanted(NamedTuple):
    """The offsets of an extent that belong to the point."""

    located: Located
    first: int
    end: int


def read_batches(
    reader: HistoryReader, state: ClusterState, offsets: Mapping[PartitionKey, int], threads: Executor, sleep: Callable[[float], None]
) -> Iterator[tuple[PartitionKey, bytes]]:
    """The batches of the partitions in `offsets`, each from that offset on. `sleep` waits before a retry.

    Raises:
        BackupError: an object is missing or damaged.
        StoreError: the store has rejected a request, or stays unavailable.
    """

    def read(group: list[Wanted]) -> list[tuple[Wanted, memoryview]]:
        contents = reader.read_adjacent([wanted.located for wanted in group])
        return list(zip(group, contents, strict=True))

    groups = _adjacent(wanted_extents(reader, state, offsets, threads, sleep))
    for results in prefetched(threads, retrying(read, sleep), groups, READS_AHEAD):
        for wanted, content in results:
            # Copied only now, so that one buffer is reused, instead of one for each read that is ahead.
            if batches := _trimmed(opened_batches(bytes(content), reader.data_keys), wanted):
                yield wanted.located.extent.key, batches


def wanted_extents(
    reader: HistoryReader, state: ClusterState, offsets: Mapping[PartitionKey, int], threads: Executor, sleep: Callable[[float], None]
) -> Iterator[Wanted]:
    """The extents that `read_batches` reads. This needs only the headers. Raises BackupError if they leave out an offset."""
    points = {key: state.topics[key[0]].partitions[key[1]] for key in offsets}
    reached = {key: max(offset, points[key].start) for key, offset in offsets.items()}
    truncations = truncations_by_partition(state.entry.truncations)
    for opened in _headers(reader, state.entry, threads, sleep):
        for located in located_extents(opened):
            extent = located.extent
            if extent.key not in reached:
                continue
            later = (truncation.offset for truncation in truncations.get(extent.key, ()) if truncation.sequence > opened.name.sequence)
            end = min(extent.end, points[extent.key].end, *later)
            if end <= max(reached[extent.key], extent.first):
                continue
            if extent.first > reached[extent.key]:
                raise _incomplete(state, extent.key, reached[extent.key])
            yield Wanted(located, reached[extent.key], end)
            reached[extent.key] = end
    for key, offset in reached.items():
        if offset < points[key].end:
            raise _incomplete(state, key, offset)


def truncations_by_partition(truncations: Iterable[Truncation]) -> dict[PartitionKey, list[Truncation]]:
    found: dict[PartitionKey, list[Truncation]] = {}
    for truncation in truncations:
        found.setdefault((truncation.topic_id, truncation.partition), []).append(truncation)
    return found


def _headers(
    reader: HistoryReader, entry: Entry, threads: Executor, sleep: Callable[[float], None]
) -> Iterator[Opened[Entry] | Opened[Base]]:
    names = list(reader.entries_of(entry))
    yield retrying(reader.base_of, sleep)(entry)
    yield from prefetched(threads, retrying(lambda name: reader.open(name, Entry), sleep), names, HEADERS_AHEAD)


def _incomplete(state: ClusterState, key: PartitionKey, offset: int) -> BackupError:
    return BackupError(f"the point {state.name} lacks {state.topics[key[0]].name}-{key[1]} from offset {offset}; choose an earlier point")


def _adjacent(extents: Iterable[Wanted]) -> Iterator[list[Wanted]]:
    group: list[Wanted] = []
    for wanted in extents:
        if group:
            first, last, following = group[0].located, group[-1].located, wanted.located
            is_adjacent = (following.name, following.position) == (last.name, last.position + last.extent.size)
            if not is_adjacent or following.position + following.extent.size - first.position > READ_BYTES_MAX:
                yield group
                group = []
        group.append(wanted)
    if group:
        yield group


def _trimmed(batches: bytes, wanted: Wanted) -> bytes:
    extent = wanted.located.extent
    if (wanted.first, wanted.end) == (extent.first, extent.end):
        return batches
    kept = [found for found in iterate_batches(batches) if wanted.first <= found.header.last_offset() < wanted.end]
    return batches[kept[0].position : kept[-1].position + kept[-1].header.size] if kept else b""


def retrying(call: Callable[[Task], Result], sleep: Callable[[float], None]) -> Callable[[Task], Result]:
    def call_with_retries(task: Task) -> Result:
        for attempt in range(ATTEMPTS_MAX - 1):
            try:
                return call(task)
            except StoreUnavailable:
                sleep(RETRY_S.delay(attempt))
        return call(task)

    return call_with_retries


def prefetched(threads: Executor, call: Callable[[Task], Result], tasks: Iterable[Task], ahead: int) -> Iterator[Result]:
    """Like `Executor.map`, which would start all tasks at once."""
    started: deque[Future[Result]] = deque()
    try:
        for task in tasks:
            started.append(threads.submit(call, task))
            if len(started) > ahead:
                yield started.popleft().result()
        while started:
            yield started.popleft().result()
    finally:
        for future in started:
            future.cancel()
