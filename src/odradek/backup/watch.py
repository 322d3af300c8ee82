"""Notices what uploads do not show: deleted and archived objects, and another cluster that backs up to the same URL.

Most lifecycle rules select objects by their age, so the watch reads one byte of the oldest ones. Others select by size, or by the last
access, which that very read renews. So it also reads a random object of the base. If the base needs an archived object, the writer builds
one that reuses nothing, so the next points can be restored again. Each listing is also checked for the objects that the next points need.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, auto
from functools import partial
from itertools import count
from typing import Final, final

from odradek.backup.format import Extent
from odradek.backup.histories import LARGE_OBJECT_BYTES, History, histories_in
from odradek.backup.lease import Lease, LeaseLost
from odradek.backup.names import ObjectName
from odradek.backup.reader import MISSING, HistoryReader
from odradek.backup.store import Store
from odradek.backup.trouble import NO_TROUBLE, Trouble
from odradek.buckets.bucket import Bucket, StoredObject
from odradek.protocol.standby import BACKUP_ARCHIVED, BACKUP_SHARED
from odradek.storage.tiered.store import NotInStore, ObjectArchived

BASE_CHECK_INTERVAL_S: Final = 60.0
# More reads would exceed 20,000 requests a day.
CHECKS_PER_FULL_CHECK: Final = 10
# The time between two listings grows with the bucket, so that they take about 150 requests a day.
LISTING_INTERVAL_S_PER_OBJECT: Final = 0.6
LISTING_INTERVAL_S_MIN: Final = 60.0
# If the bucket has other histories at the start, a second listing shows whether they grow.
SECOND_LISTING_S: Final = 20.0
SHARED_LISTING_INTERVAL_S_MAX: Final = 3_600.0
# A history that grows by older entries than this is being copied.
RECENT_MS: Final = 600_000


class _Probed(Enum):
    READABLE = auto()
    MISSING = auto()
    ARCHIVED = auto()


@final
class BucketWatch:
    """For the history `history` in the bucket at `url`. `histories` are from the writer's first listing.

    `first_base` returns the oldest base of the window.
    """

    def __init__(
        self,
        url: str,
        store: Store,
        history: str,
        histories: Mapping[str, History],
        lease: Lease,
        first_base: Callable[[], ObjectName | None],
    ) -> None:
        self._first_base = first_base
        self._url = url
        self._lease = lease
        self._rng = random.Random(lease.writer)
        self._store = store
        self._history = history
        self._base = ""
        # The data objects of the base, and how much of each it uses.
        self._bytes_in_use: Counter[str] = Counter()
        # The first of those, and the first object of the history, that a lifecycle rule would archive.
        self._oldest_in_use = ""
        self._oldest = ""
        # The entries after the base and their data objects, each with the entry's sequence.
        self._after_base: dict[str, int] = {}
        self._archived = ""
        self._has_large_object = False
        self._last_sequences = {name: found.last_sequence for name, found in histories.items()}
        self._running_histories: list[str] = []
        self._other_histories: set[str] = set()
        self._objects_count = 0
        self.is_base_archived = False
        self._note_listing(histories)

    @property
    def other_histories_count(self) -> int:
        """Those that no service expires."""
        return len(self._other_histories.difference(self._running_histories))

    @property
    def trouble(self) -> Trouble:
        if self._archived:
            text = (
                f"the object {self._archived} is in an archive storage class, so the points that need it cannot be restored. "
                "Remove the bucket's lifecycle rule. The service copies again what its next points need"
            )
            return Trouble(text, BACKUP_ARCHIVED, ("backup", "verify", self._url))
        if self._running_histories:
            text = (
                f"another running cluster writes the history {self._running_histories[0]} there, so a restore needs --history. "
                "Give each cluster its own URL"
            )
            return Trouble(text, BACKUP_SHARED)
        return NO_TROUBLE

    def use_entry(self, entry: ObjectName, extents: Iterable[Extent] = ()) -> None:
        """Call it once the entry is stored."""
        data_names = [f"{self._history}/{extent.name}" for extent in extents if extent.name and extent.size]
        self._after_base |= dict.fromkeys([str(entry), *data_names], entry.sequence)

    def use_base(self, base: ObjectName, extents: Iterable[Extent]) -> None:
        self._base, self._bytes_in_use = str(base), Counter()
        self._after_base = {name: sequence for name, sequence in self._after_base.items() if sequence > base.sequence}
        for extent in extents:
            if extent.size:
                self._bytes_in_use[f"{self._history}/{extent.name}"] += extent.size
        large = [data_name for data_name, size in self._bytes_in_use.items() if size >= LARGE_OBJECT_BYTES]
        self._oldest_in_use = min(large or self._bytes_in_use, default="")
        self.is_base_archived = False

    def list_history(self) -> HistoryReader:
        """The call blocks."""
        histories = histories_in(self._store.bucket.objects())
        self._note_listing(histories)
        return HistoryReader(self._store.bucket, histories.get(self._history, History(self._history)))

    def _note_listing(self, histories: Mapping[str, History]) -> None:
        self._other_histories = histories.keys() - {self._history}
        self._objects_count = sum(history.objects_count for history in histories.values())
        if (own := histories.get(self._history)) is not None:
            self._has_large_object = own.first_large_object is not None
            self._oldest = str(own.first_large_object or min(own.bases, default=""))

    async def watch_objects(self) -> None:
        """Raises LeaseLost if the base is gone. The next writer checks what is left, and copies everything again."""
        for number in count():
            await asyncio.sleep(BASE_CHECK_INTERVAL_S)
            await self._check_in_use(self._store, self._base)
            is_full_check = number % CHECKS_PER_FULL_CHECK == 0
            # Google's archived objects stay readable, and its deletions leave fewer requests.
            if is_full_check or (self._has_large_object and not self._url.startswith("gs://")):
                await self.check_oldest(self._store)
            if is_full_check or self._archived:
                await self._check_window()
                await self.check_sample(self._store)

    async def check_sample(self, store: Store) -> None:
        """A new writer calls this too, because copied or undeleted objects are younger than their names. Raises LeaseLost."""
        for name in self._sample_in_use():
            await self._check_in_use(store, name)

    async def check_base(self, store: Store) -> None:
        """Call it before `use_base`. Raises LeaseLost."""
        if self._base:
            await self._check_in_use(store, self._base)

    def _sample_in_use(self) -> list[str]:
        """The oldest object, and the one that has a random byte of the base."""
        if not self._bytes_in_use:
            return []
        drawn = self._rng.choices(list(self._bytes_in_use), list(self._bytes_in_use.values()))
        return sorted({self._oldest_in_use, *drawn})

    async def _check_window(self) -> None:
        base = self._first_base()
        if base is None or str(base) == self._base:
            return
        # Expiry may have moved the window during the read.
        if await _probe(self._store, str(base)) is _Probed.MISSING and base == self._first_base():
            await self._lease.report_damage()

    async def _check_in_use(self, store: Store, name: str) -> None:
        probed = await _probe(store, name)
        if name != self._base and name not in self._bytes_in_use:
            return
        if probed is _Probed.MISSING:
            await self._lease.report_damage()
            raise LeaseLost(f"the object {name} {MISSING}")
        if probed is _Probed.ARCHIVED:
            self._archived, self.is_base_archived = name, True

    async def check_oldest(self, store: Store) -> None:
        """A new writer calls this before its first point, so that a restart does not hide archived objects."""
        if self._archived and await _probe(store, self._archived) is _Probed.ARCHIVED:
            return
        if not self._has_large_object:
            # Unlike the listing's first base, this one has not expired since.
            self._oldest = str(self._first_base() or self._oldest)
        probed = await _probe(store, self._oldest)
        if probed is _Probed.MISSING:
            # It has expired since the last listing.
            await store.call(self.list_history)
            probed = await _probe(store, self._oldest)
        self._archived = self._oldest if probed is _Probed.ARCHIVED else ""

    async def watch_listings(self) -> None:
        """Notices other clusters and single deleted objects. Run until cancelled. Raises LeaseLost."""
        await asyncio.sleep(SECOND_LISTING_S if self._other_histories else self._listing_interval_s)
        while True:
            unlisted = {*self._after_base, *self._bytes_in_use}
            histories = await self._store.call(partial(_list_and_discard, self._store.bucket, unlisted))
            await self._check_unlisted(unlisted)
            self._note_listing(histories)
            recent_ms = _last_time_ms(histories.get(self._history, History(self._history))) - RECENT_MS
            grown = [name for name in sorted(self._other_histories) if self._has_grown(histories.get(name))]
            self._running_histories = [name for name in grown if _last_time_ms(histories[name]) >= recent_ms]
            self._last_sequences = {name: history.last_sequence for name, history in histories.items()}
            await asyncio.sleep(self._listing_interval_s)

    async def _check_unlisted(self, names: Iterable[str]) -> None:
        """A listing may omit a new object, so a read decides. Raises LeaseLost."""
        for name in sorted(names):
            is_missing = await _probe(self._store, name) is _Probed.MISSING
            # A new base may have replaced it since the listing began.
            if is_missing and (name in self._after_base or name in self._bytes_in_use):
                # A new writer does not read every entry, so it would not notice that a data object is gone.
                self._lease.discard_head()
                await self._lease.report_damage()
                raise LeaseLost(f"the object {name} {MISSING}")

    def _has_grown(self, history: History | None) -> bool:
        return history is not None and history.last_sequence > self._last_sequences.get(history.name, -1)

    @property
    def _listing_interval_s(self) -> float:
        interval_s = max(LISTING_INTERVAL_S_MIN, self._objects_count * LISTING_INTERVAL_S_PER_OBJECT)
        return min(interval_s, SHARED_LISTING_INTERVAL_S_MAX) if self._running_histories else interval_s


def _list_and_discard(bucket: Bucket, names: set[str]) -> dict[str, History]:
    """List the bucket, and remove its objects from `names`. The call blocks."""

    def listed() -> Iterator[StoredObject]:
        for found in bucket.objects():
            names.discard(found.name)
            yield found

    return histories_in(listed())


def _last_time_ms(history: History) -> int:
    return max((name.time_ms for name in history.sizes), default=0)


async def _probe(store: Store, name: str) -> _Probed:
    return await store.call(partial(_read_first_byte, store.bucket, name)) if name else _Probed.MISSING


def _read_first_byte(bucket: Bucket, name: str) -> _Probed:
    """A store returns the size of an archived object as usual, so only a read shows its state."""
    try:
        bucket.read(name, 0, 1)
    except NotInStore:
        return _Probed.MISSING
    except ObjectArchived:
        return _Probed.ARCHIVED
    return _Probed.READABLE
