"""Writes the points of one history for as long as it has the lease.

Each round takes a snapshot, fetches every partition up to it, and stores one entry. If the fetch has met a gap or an error, the records are
kept, and the round is repeated with a new snapshot. If some partitions keep failing, the points are incomplete (`lacking.py`).
A base is built alongside, and takes effect between two rounds.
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
from odradek.backup.carrying import read_range, stored_ranges
from odradek.backup.chain import Chain, first_sequence
from odradek.backup.errors import DamagedObject
from odradek.backup.expirer import Expirer
from odradek.backup.expiry import BASES_PER_WINDOW
from odradek.backup.fetching import Failure, Fetcher, Target
from odradek.backup.format import START, Base, Entry, Extent, Lack, Position, encode_header
from odradek.backup.gaps import INTERVAL_MS_DEFAULT
from odradek.backup.histories import History, histories_in
from odradek.backup.incomplete import as_copied, with_offline_partitions
from odradek.backup.lacking import LackingPartitions
from odradek.backup.lease import Lease, LeaseLost
from odradek.backup.names import ObjectName, history_name
from odradek.backup.packing import Packer, Sizes
from odradek.backup.passwords import PasswordProtection
from odradek.backup.positions import Topics, align, compacted_ends, partitions_of, position_at
from odradek.backup.reader import MISSING, ClusterState, HistoryReader
from odradek.backup.source import CLUSTER_ERRORS, Source, Taken, reason_of
from odradek.backup.store import CountingBucket, Store
from odradek.backup.trouble import NO_TROUBLE, Trouble
from odradek.backup.watch import BucketWatch
from odradek.backup.window import inherited_window_ms, is_shortened, log_shortening, recorded_window_ms, undo_ms
from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.buckets.bucket import Bucket
from odradek.protocol.standby import BACKUP_NOT_EXPIRING, BACKUP_STORE_FAILS
from odradek.standby.snapshot import PartitionKey

log = logging.getLogger("odradek.backup")

# Google's store takes a request for each deletion, and so two for each point. This keeps it under 20,000 requests a day.
GOOGLE_INTERVAL_MS_DEFAULT: Final = 10_000
RETRY_S: Final = Backoff(0.1, 4.0)


def default_interval_ms(url: str) -> int:
    return GOOGLE_INTERVAL_MS_DEFAULT if url.startswith("gs://") else INTERVAL_MS_DEFAULT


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
        self._store = Store(CountingBucket(settings.bucket), settings.threads)
        # For the calls that no point waits for.
        self._background_store = Store(self._store.bucket, settings.threads)
        self.lease = Lease(source, name, lambda: self.trouble)
        self._round_problem = ""
        self._base_problem = ""
        # Why this writer copies everything again, until it has stored a point.
        self._damage = ""
        self._has_reported_missing_key = False
        self._divergences: dict[PartitionKey, Position] = {}
        self._positions: dict[PartitionKey, Position] = {}
        # The entry up to which a base is being built, and the task that returns its extents.
        self._building: tuple[int, asyncio.Task[list[Extent]]] | None = None
        self._expirer = Expirer(settings.url, settings.bucket, settings.threads, lambda: self._watch.list_history())
        # Setting it ends the wait for the next point.
        self.is_point_due = asyncio.Event()
        # When the round of the last point started, on the event loop's clock.
        self.point_started_s: float | None = None
        # `_start` sets these.
        self._has_started = False
        self._history = ""
        self._chain: Chain
        self._taken: Taken
        self._protection: PasswordProtection
        self._packer: Packer
        self._fetcher: Fetcher
        self._lacking: LackingPartitions
        self._watch: BucketWatch

    @property
    def problem(self) -> str:
        """Why no new point is written, or an empty string."""
        return self._store.problem or self._round_problem

    @property
    def trouble(self) -> Trouble:
        """The most urgent of what the operator should know."""
        if self.problem:
            return Trouble(self.problem, BACKUP_STORE_FAILS if self._store.is_failing else "")
        if self._damage:
            return Trouble(f"{self._damage}, so everything is copied again", command=("backup", "verify", self._settings.url))
        if not self._has_started:
            return NO_TROUBLE
        base_trouble = Trouble(self._background_store.error or self._base_problem, BACKUP_NOT_EXPIRING)
        troubles = (self._lacking.trouble, self._watch.trouble, base_trouble, self._expirer.trouble)
        return next((trouble for trouble in troubles if trouble.text), NO_TROUBLE)

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
            LeaseLost: the service has to claim the lease again.
            BackupError: a later release has written the last entry.
        """
        self._tasks.create_task(self.lease.keep(), name="backup lease")
        await self._start()
        self._tasks.create_task(self._expirer.run(), name="backup expiry")
        self._tasks.create_task(self._watch.watch_objects(), name="backup object check")
        self._tasks.create_task(self._watch.watch_listings(), name="backup listing")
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
        self._watch = BucketWatch(
            self._settings.url, self._background_store, self._history, histories, self.lease, lambda: self._expirer.first_base
        )
        if history.objects_count:
            await self._watch.check_oldest(self._store)
        reader = HistoryReader(self._store.bucket, history)
        head, base_extents = await self._read_head(reader, taken.head)
        self._protection = PasswordProtection(None if head is None else head.entry.passwords)
        self._packer = Packer(self._store, self._tasks, self._settings.sizes, self._chain.next_data_name, self._protection)
        self._fetcher = Fetcher(self._source.requester, self._packer, self._settings.sizes)
        self._lacking = LackingPartitions(self._fetcher)
        self._has_started = True
        if head is None:
            self._taken = taken._replace(topics={})
            self.lease.ends = {}
            await self.lease.renew_until_stored()
            await self._write_base(self._chain.sequence - 1, [])
        else:
            self._taken, self._positions = taken._replace(topics=head.topics), head.positions
            self._chain.resume(reader.listed(head.entry.base), head.entry)
            self._watch.use_base(self._chain.base, base_extents)
            for name in reader.entries_of(head.entry):
                self._watch.use_entry(name)
            await self._watch.check_sample(self._store)
            self._expirer.request(self._chain.base)

    async def _read_head(self, reader: HistoryReader, head: str) -> tuple[ClusterState | None, list[Extent]]:
        """The entry from which the backup continues and the extents of its base, or None if everything has to be copied again."""
        if not head.startswith(f"{reader.history.name}/"):
            return None, []
        try:
            return await self._store.call(lambda: _intact_head(reader, head))
        except DamagedObject as error:
            self._damage = str(error)
            log.warning(
                "the backup cannot continue from its last entry, and copies everything again",
                extra={
                    "reason": str(error),
                    "help": "an object is missing or damaged; `odradek backup verify` shows which earlier points are intact",
                },
            )
            await self.lease.report_damage()
            return None, []

    async def _start_window(self, taken: Taken, histories: Mapping[str, History], history: History) -> None:
        bucket = self._store.bucket
        window_ms = self._requested_window_ms(taken) or self._settings.window_ms
        if window_ms is None:
            window_ms = await self._store.call(lambda: inherited_window_ms(bucket, histories, history.name, taken.longest_window_ms))
        self._set_window(window_ms, await self._store.call(lambda: recorded_window_ms(bucket, history)), history.points)

    def _requested_window_ms(self, taken: Taken) -> int | None:
        return self._settings.window_ms if self.is_window_pending else taken.window_ms

    def _set_window(self, window_ms: int, previous_ms: int | None, points: Sequence[ObjectName]) -> None:
        self._expirer.window_ms = self._chain.window_ms = window_ms
        if is_shortened(points, previous_ms, window_ms):
            log_shortening(points, previous_ms, window_ms)
            self._expirer.held_until_s = asyncio.get_running_loop().time() + undo_ms(window_ms) / 1000

    async def _follow_window(self, taken: Taken) -> None:
        """Adopt the window that another service has stored, or store this writer's."""
        previous_ms = self._expirer.window_ms
        window_ms = self._requested_window_ms(taken) or previous_ms
        if window_ms != previous_ms:
            self._set_window(window_ms, previous_ms, await self._store.call(lambda: self._watch.list_history().history.points))
            self._expirer.request(self._chain.base)
        if self.is_window_pending or taken.window_ms is None:
            with suppress(*CLUSTER_ERRORS):
                if await self._source.configure(self._settings.interval_ms, window_ms, is_inherited=not self.is_window_pending):
                    self.is_window_pending = False

    async def _reach_point(self) -> bool:
        taken = await self._snapshot()
        await self._follow_window(taken)
        self._divergences |= dict.fromkeys(self._protection.follow(taken.cluster_keys), START)
        topics = with_offline_partitions(taken.topics, taken.offline, self._taken.topics, self._positions)
        aligned = align(self._taken.topics, self._positions, self._divergences, topics)
        if aligned.truncations and not self._packer.is_empty:
            await self._write_entry(is_point=False)
        self._taken, self._positions, self._divergences = taken._replace(topics=aligned.topics), aligned.positions, {}
        if aligned.truncations:
            log.info("the cluster no longer has records as they were copied", extra={"partitions": len(aligned.truncations)})
            self._abandon_base()
            self._chain.truncate(aligned.truncations)
            await self._write_entry(is_point=False)
            await self.lease.renew_until_stored()
        failures = await self._fetch_all()
        if failures is None:
            return False
        if not failures:
            self._lacking.clear()
        elif self._lacking.note_failed_round():
            await self._lacking.describe(self._taken.topics, self._positions, failures, taken.offline)
        else:
            self._round_problem = next(iter(failures.values())).reason
            return False
        self._round_problem = self._damage = ""
        entry, stored_topics = await self._write_entry(is_point=True, lacking=self._lacking.lacks)
        is_base_due = abs(taken.time_ms - self._chain.base.time_ms) >= self._expirer.window_ms / BASES_PER_WINDOW
        if self._building is None and (is_base_due or self._watch.is_base_archived):
            building = self._build_base(entry, stored_topics, may_reuse=not self._watch.is_base_archived)
            self._building = (self._chain.sequence - 1, self._tasks.create_task(building, name="backup base"))
            self.lease.ends = {}
        return True

    async def _fetch_all(self) -> dict[PartitionKey, Failure] | None:
        """Returns the partitions that are not copied up to the snapshot, or None if the others may not be as it had them."""
        topics, positions = self._taken.topics, self._positions
        targets = {key: position_at(point) for key, point in partitions_of(topics)}
        failures = {key: Failure(f"{topics[key[0]].name}-{key[1]} has no leader that serves it") for key in sorted(self._taken.offline)}
        has_gap = is_backlog = False
        while behind := [key for key, target in targets.items() if positions[key].end < target.end and key not in failures]:
            wanted = {key: Target(topics[key[0]].name, targets[key], topics[key[0]].is_compacted) for key in behind}
            try:
                findings = await self._fetcher.fetch(positions, wanted, self._settings.sizes.part)
            except CLUSTER_ERRORS as error:
                self._round_problem = reason_of(error)
                return None
            has_gap = has_gap or findings.has_gap
            failures |= findings.failures
            self._round_problem = "" if self._lacking.lacks else next((failure.reason for failure in failures.values()), "")
            self._divergences |= findings.divergences
            # Only the objects of an entry without a point are reused, so the rest of a large backlog gets one too.
            if self._packer.added_bytes >= (self._settings.sizes.object_max if is_backlog else self._settings.sizes.part):
                is_backlog = True
                await self._write_entry(is_point=False)
            if findings.divergences:
                return None
        return None if has_gap else failures

    async def _write_entry(self, *, is_point: bool, lacking: Sequence[Lack] = ()) -> tuple[Entry, Topics]:
        """Returns the entry, and the offsets that it has."""
        extents, inline = await self._packer.take(may_inline=True)
        taken = self._taken._replace(topics=as_copied(self._taken.topics, lacking, self._positions)) if lacking else self._taken
        self._chain.passwords = self._protection.describe(taken.topics)
        self._report_missing_key()
        name, entry = self._chain.append(taken, self._positions, extents, is_point=is_point, lacking=lacking)
        if name.is_incomplete and self.lease.incomplete_point_ms is None:
            await self.lease.report_incomplete_point(name.time_ms)
        await self._store.put(str(name), [encode_header(str(name), entry), *inline])
        self._watch.use_entry(name, entry.extents)
        self.lease.head = str(name)
        self.lease.ends = compacted_ends(taken.topics, self._positions) if self._building is None else {}
        if name.is_incomplete:
            self.lease.incomplete_point_ms = name.time_ms
        elif is_point:
            self.lease.point_ms, self.lease.incomplete_point_ms = name.time_ms, None
        self.lease.other_histories_count = self._watch.other_histories_count
        with suppress(*CLUSTER_ERRORS):
            await self.lease.renew()
        return entry, taken.topics

    def _report_missing_key(self) -> None:
        passwords = self._chain.passwords
        if passwords is not None and not passwords.keys and not self._has_reported_missing_key:
            self._has_reported_missing_key = True
            log.warning(
                "the backup omits the connectors' passwords, because the cluster has no key to encrypt them",
                extra={"help": "give every node the same delegation.token.secret.key, and keep a copy of it for a restore"},
            )

    async def _build_base(self, entry: Entry, topics: Topics, *, may_reuse: bool) -> list[Extent]:
        """`topics` are those of the point `entry`."""
        store = self._background_store

        def on_problem(problem: str) -> None:
            self._base_problem = problem and f"no new base can be built, because {problem}"

        async def carry(holes: bases.Holes) -> None:
            reader = await store.call(self._watch.list_history)
            for stored in await store.call(lambda: stored_ranges(reader, entry, holes)):
                key = stored.located.extent.key
                batches = await store.call(partial(read_range, reader, stored, self._protection.data_keys))
                await packer.wait_for_space()
                packer.add(key, stored.first, stored.end, batches, is_compacted=topics[key[0]].is_compacted)

        await self.lease.renew_until_stored()
        reusable = await store.call(lambda: bases.reusable_extents(self._watch.list_history(), entry)) if may_reuse else []
        reused, holes = bases.plan(topics, reusable)
        async with asyncio.TaskGroup() as uploads:
            packer = Packer(store, uploads, self._settings.sizes, self._chain.next_data_name, self._protection)
            fetcher = Fetcher(self._source.requester, packer, self._settings.sizes)
            await bases.fill(holes, lambda: self._taken, fetcher, carry, on_problem)
            extents, _ = await packer.take(may_inline=False)
        return sorted([*reused, *extents])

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
        # The new base would hide that the earlier ones are gone.
        await self._watch.check_base(self._store)
        self._watch.use_base(self._chain.base, extents)
        self._expirer.request(self._chain.base)


def _intact_head(reader: HistoryReader, head: str) -> tuple[ClusterState, list[Extent]]:
    """The call blocks. Raises DamagedObject if the bucket lacks anything that the entry needs."""
    state = reader.state_at(reader.listed(head))
    list(reader.entries_of(state.entry))
    extents = reader.base_of(state.entry).header.extents
    needed = {f"{reader.history.name}/{extent.name}" for extent in extents}
    for name, _ in reader.bucket.objects() if needed else ():
        needed.discard(name)
    if needed:
        raise DamagedObject(min(needed), MISSING)
    return state, extents
