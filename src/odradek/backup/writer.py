"""Writes the points of one history for as long as it has the lease.

Each round takes a snapshot, fetches every partition up to it, and stores one entry. If the fetch has met a gap or an error, the records are
kept, and the round is repeated with a new snapshot. A base is built alongside, and takes effect between two rounds.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, final

from odradek.backup import bases
from odradek.backup.chain import Chain, first_sequence
from odradek.backup.errors import BackupError, DamagedObject
from odradek.backup.expiry import BASES_PER_WINDOW, expire
from odradek.backup.fetching import Fetcher, Target
from odradek.backup.format import START, Base, Entry, Extent, Position, encode_header
from odradek.backup.histories import History, histories_in
from odradek.backup.lease import Lease, LeaseLost
from odradek.backup.names import ObjectName, history_name
from odradek.backup.packing import Packer, Sizes
from odradek.backup.passwords import PasswordProtection
from odradek.backup.positions import align, compacted_ends, partitions_of, position_at
from odradek.backup.reader import MISSING, ClusterState, HistoryReader
from odradek.backup.source import CLUSTER_ERRORS, Source, Taken, reason_of
from odradek.backup.store import Store
from odradek.backup.window import WINDOW_MS_DEFAULT, inherited_window_ms, is_shortened, log_shortening, recorded_window_ms, undo_ms
from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.buckets.bucket import Bucket
from odradek.standby.snapshot import PartitionKey
from odradek.storage.tiered.store import NotInStore

log = logging.getLogger("odradek.backup")

# With the upload, a point is then at most ten seconds old.
INTERVAL_MS_DEFAULT: Final = 8_000
RETRY_S: Final = Backoff(0.1, 4.0)
BASE_CHECK_INTERVAL_S: Final = 600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """`threads` run the blocking calls of `bucket`, which is at `url`.

    `prepare` blocks too. It gets the cluster id, and whether the cluster has stored points at `url`, before the service claims the lease.
    """

    url: str
    bucket: Bucket
    threads: Executor
    interval_ms: int = INTERVAL_MS_DEFAULT
    # None continues with the stored window.
    window_ms: int | None = None
    sizes: Sizes = field(default_factory=Sizes)
    prepare: Callable[[str, bool], None] | None = None


@final
class Writer:
    """The writer `name` has claimed the lease. Its background work runs in `tasks`.

    `is_window_pending` means that the cluster has not stored the window of `settings` yet.
    """

    def __init__(self, settings: Settings, source: Source, name: str, tasks: asyncio.TaskGroup, *, is_window_pending: bool) -> None:
        self.is_window_pending = is_window_pending
        self._settings = settings
        self._source = source
        self._name = name
        self._tasks = tasks
        self._store = Store(settings.bucket, settings.threads)
        self.lease = Lease(source, name, lambda: self.problem)
        self._round_problem = ""
        self._base_problem = ""
        self._expiry_problem = ""
        self._has_reported_missing_key = False
        self._divergences: dict[PartitionKey, Position] = {}
        self._positions: dict[PartitionKey, Position] = {}
        # The entry up to which a base is being built, and the task that returns its extents.
        self._building: tuple[int, asyncio.Task[list[Extent]]] | None = None
        self._expiring: asyncio.Task[None] | None = None
        # Expiry waits until this time on the event loop's clock, so that an operator can undo a shorter window.
        self._expiry_held_until_s = 0.0
        # Setting it ends the wait for the next point.
        self.is_point_due = asyncio.Event()
        # When the round of the last point started, on the event loop's clock.
        self.point_started_s: float | None = None
        # `_start` sets these.
        self._history = ""
        self._stored_base = ""
        self._window_ms = WINDOW_MS_DEFAULT
        self._chain: Chain
        self._taken: Taken
        self._protection: PasswordProtection
        self._packer: Packer
        self._fetcher: Fetcher

    @property
    def problem(self) -> str:
        return self._store.problem or self._round_problem or self._base_problem or self._expiry_problem

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
            LeaseLost: the service has to claim the lease again.
            BackupError: a later release has written the last entry.
        """
        self._tasks.create_task(self.lease.keep(), name="backup lease")
        await self._start()
        self._tasks.create_task(self._watch_base(), name="backup base check")
        loop, failures_count = asyncio.get_running_loop(), 0
        while True:
            await self._finish_base()
            started_s = loop.time()
            self.is_point_due.clear()
            if await self._reach_point():
                failures_count = 0
                self.point_started_s = started_s
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(started_s + self._settings.interval_ms / 1000):
                        await self.is_point_due.wait()
            else:
                await asyncio.sleep(RETRY_S.delay(failures_count))
                failures_count += 1

    async def _watch_base(self) -> None:
        """Uploads also succeed after the history's folder was deleted. The next writer checks what is left, and copies everything again."""
        while True:
            await asyncio.sleep(BASE_CHECK_INTERVAL_S)
            name = self._stored_base
            if not await self._store.call(partial(_exists, self._store.bucket, name)) and name == self._stored_base:
                raise LeaseLost(f"the object {name} {MISSING}")

    async def _snapshot(self) -> Taken:
        """Retry until the cluster has one. Raises LeaseLost."""
        attempt = 0
        while True:
            try:
                taken = await self._source.snapshot()
                break
            except CLUSTER_ERRORS as error:
                if isinstance(error, RequestRefused) and error.code in (ErrorCode.POLICY_VIOLATION, ErrorCode.INCONSISTENT_CLUSTER_ID):
                    raise LeaseLost(reason_of(error)) from error
                self._round_problem = f"the cluster has no snapshot: {reason_of(error)}"
            await asyncio.sleep(RETRY_S.delay(attempt))
            attempt += 1
        if taken.writer != self._name or self._history not in ("", history_name(taken.origin.cluster_id, taken.origin.generation)):
            raise LeaseLost("the lease has ended, or the cluster has started a new history")
        return taken

    async def _start(self) -> None:
        taken = await self._snapshot()
        self._history = history_name(taken.origin.cluster_id, taken.origin.generation)
        histories = await self._store.call(lambda: histories_in(self._store.bucket.objects()))
        history = histories.get(self._history, History(self._history))
        self._chain = Chain(self._history, self._name, first_sequence(history, taken))
        await self._start_window(taken, histories, history)
        reader = HistoryReader(self._store.bucket, history)
        head = await self._store.call(lambda: _intact_head(reader, taken.head))
        self._protection = PasswordProtection(None if head is None else head.entry.passwords)
        self._packer = Packer(self._store, self._tasks, self._settings.sizes, self._chain.next_data_name, self._protection)
        self._fetcher = Fetcher(self._source.requester, self._packer, self._settings.sizes)
        if head is None:
            self._taken = taken._replace(topics={})
            self.lease.ends = {}
            await self.lease.renew_until_stored()
            await self._write_base(self._chain.sequence - 1, [])
        else:
            self._taken, self._positions = taken._replace(topics=head.topics), head.positions
            self._chain.resume(reader.listed(head.entry.base), head.entry)
            self._stored_base = head.entry.base
            self._start_expiry()

    async def _start_window(self, taken: Taken, histories: Mapping[str, History], history: History) -> None:
        bucket = self._store.bucket
        window_ms = self._requested_window_ms(taken) or self._settings.window_ms
        if window_ms is None:
            window_ms = await self._store.call(lambda: inherited_window_ms(bucket, histories, history.name, taken.longest_window_ms))
        self._set_window(window_ms, await self._store.call(lambda: recorded_window_ms(bucket, history)), history.points)

    def _requested_window_ms(self, taken: Taken) -> int | None:
        return self._settings.window_ms if self.is_window_pending else taken.window_ms

    def _set_window(self, window_ms: int, previous_ms: int | None, points: Sequence[ObjectName]) -> None:
        self._window_ms = self._chain.window_ms = window_ms
        if is_shortened(points, previous_ms, window_ms):
            log_shortening(points, previous_ms, window_ms)
            self._expiry_held_until_s = asyncio.get_running_loop().time() + undo_ms(window_ms) / 1000

    async def _follow_window(self, taken: Taken) -> None:
        """Adopt the window that another service has stored, or store this writer's."""
        window_ms = self._requested_window_ms(taken) or self._window_ms
        if window_ms != self._window_ms:
            self._set_window(window_ms, self._window_ms, await self._store.call(lambda: self._reader().history.points))
            self._start_expiry()
        if self.is_window_pending or taken.window_ms is None:
            with suppress(*CLUSTER_ERRORS):
                if await self._source.configure(self._settings.interval_ms, window_ms, is_inherited=not self.is_window_pending):
                    self.is_window_pending = False

    async def _reach_point(self) -> bool:
        taken = await self._snapshot()
        await self._follow_window(taken)
        self._divergences |= dict.fromkeys(self._protection.follow(taken.cluster_keys), START)
        aligned = align(self._taken.topics, self._positions, self._divergences, taken.topics)
        if aligned.truncations and not self._packer.is_empty:
            await self._write_entry(is_point=False)
        self._taken, self._positions, self._divergences = taken._replace(topics=aligned.topics), aligned.positions, {}
        if aligned.truncations:
            log.info("the cluster no longer has records as they were copied", extra={"partitions": len(aligned.truncations)})
            self._abandon_base()
            self._chain.truncate(aligned.truncations)
            await self._write_entry(is_point=False)
            await self.lease.renew_until_stored()
        if not await self._fetch_all():
            return False
        self._round_problem = ""
        entry = await self._write_entry(is_point=True)
        if self._building is None and abs(taken.time_ms - self._chain.base.time_ms) >= self._window_ms / BASES_PER_WINDOW:
            self._building = (self._chain.sequence - 1, self._tasks.create_task(self._build_base(entry, self._taken), name="backup base"))
            self.lease.ends = {}
        return True

    async def _fetch_all(self) -> bool:
        """Returns whether the copy now equals the snapshot."""
        topics, positions = self._taken.topics, self._positions
        targets = {key: position_at(point) for key, point in partitions_of(topics)}
        is_exact, is_backlog = True, False
        while behind := [key for key, target in targets.items() if positions[key].end < target.end]:
            wanted = {key: Target(topics[key[0]].name, targets[key], topics[key[0]].is_compacted) for key in behind}
            try:
                findings = await self._fetcher.fetch(positions, wanted, self._settings.sizes.part)
            except CLUSTER_ERRORS as error:
                self._round_problem = reason_of(error)
                return False
            is_exact = is_exact and findings.is_exact
            self._round_problem = findings.problem
            self._divergences |= findings.divergences
            # Only the objects of an entry without a point are reused, so the rest of a large backlog gets one too.
            if self._packer.added_bytes >= (self._settings.sizes.object_max if is_backlog else self._settings.sizes.part):
                is_backlog = True
                await self._write_entry(is_point=False)
            if findings.problem or findings.divergences:
                return False
        return is_exact

    async def _write_entry(self, *, is_point: bool) -> Entry:
        extents, inline = await self._packer.take(may_inline=True)
        self._chain.passwords = self._protection.describe(self._taken.topics)
        self._report_missing_key()
        name, entry = self._chain.append(self._taken, self._positions, extents, is_point=is_point)
        await self._store.put(str(name), [encode_header(str(name), entry), *inline])
        self.lease.head = str(name)
        self.lease.ends = compacted_ends(self._taken.topics, self._positions) if self._building is None else {}
        if is_point:
            self.lease.point_ms = name.time_ms
        with suppress(*CLUSTER_ERRORS):
            await self.lease.renew()
        return entry

    def _report_missing_key(self) -> None:
        passwords = self._chain.passwords
        if passwords is not None and not passwords.keys and not self._has_reported_missing_key:
            self._has_reported_missing_key = True
            log.warning(
                "the backup omits the connectors' passwords, because the cluster has no key to encrypt them",
                extra={"help": "give every node the same delegation.token.secret.key, and keep a copy of it for a restore"},
            )

    async def _build_base(self, entry: Entry, point: Taken) -> list[Extent]:
        def on_problem(problem: str) -> None:
            self._base_problem = problem and f"old records cannot expire, because {problem}"

        await self.lease.renew_until_stored()
        reused, holes = bases.plan(point.topics, await self._store.call(lambda: bases.reusable_extents(self._reader(), entry)))
        async with asyncio.TaskGroup() as uploads:
            packer = Packer(self._store, uploads, self._settings.sizes, self._chain.next_data_name, self._protection)
            fetcher = Fetcher(self._source.requester, packer, self._settings.sizes)
            return sorted([*reused, *await bases.fill(holes, lambda: self._taken.topics, fetcher, packer, on_problem)])

    def _abandon_base(self) -> None:
        if self._building is not None:
            self._building[1].cancel()
            self._building, self._base_problem = None, ""

    async def _finish_base(self) -> None:
        if self._building is not None and self._building[1].done():
            sequence, task = self._building
            await self._write_base(sequence, task.result())
            self._building = None

    async def _write_base(self, sequence: int, extents: list[Extent]) -> None:
        name = str(self._chain.rebase(sequence, self._taken.time_ms))
        await self._store.put(name, [encode_header(name, Base(extents=extents))])
        self._stored_base = name
        self._start_expiry()

    def _start_expiry(self) -> None:
        if self._expiring is None or self._expiring.done():
            self._expiring = self._tasks.create_task(self._expire(self._chain.base), name="backup expiry")

    async def _expire(self, current_base: ObjectName) -> None:
        while (held_s := self._expiry_held_until_s - asyncio.get_running_loop().time()) > 0:
            await asyncio.sleep(max(held_s, 0.001))
        # A call that is retried must use neither a window that is still held, nor one that was lengthened since.
        started_with_ms = self._window_ms
        try:
            await self._store.call(lambda: expire(self._reader(), max(started_with_ms, self._window_ms), current_base))
            self._expiry_problem = ""
        except BackupError as error:
            self._expiry_problem = (
                f"old records cannot expire yet, because {error}. "
                "Run `odradek backup verify`; a damaged object blocks expiry until it has left the window"
            )

    def _reader(self) -> HistoryReader:
        """The call blocks."""
        bucket = self._store.bucket
        histories = histories_in(bucket.objects())
        self.lease.other_histories_count = len(histories.keys() - {self._history})
        return HistoryReader(bucket, histories.get(self._history, History(self._history)))


def _exists(bucket: Bucket, name: str) -> bool:
    try:
        bucket.size(name)
    except NotInStore:
        return False
    return True


def _intact_head(reader: HistoryReader, head: str) -> ClusterState | None:
    """The entry from which the backup continues, or None if everything has to be copied again. The call blocks."""
    if not head.startswith(f"{reader.history.name}/"):
        return None
    try:
        state = reader.state_at(reader.listed(head))
        list(reader.entries_of(state.entry))
        needed = {f"{reader.history.name}/{extent.name}" for extent in reader.base_of(state.entry).header.extents}
        for name, _ in reader.bucket.objects() if needed else ():
            needed.discard(name)
        if needed:
            raise DamagedObject(min(needed), MISSING)
    except DamagedObject as error:
        log.warning(
            "the backup cannot continue from its last entry, and copies everything again",
            extra={
                "reason": str(error),
                "help": "an object is missing or damaged; `odradek backup verify` shows which earlier points are intact",
            },
        )
        return None
    return state
