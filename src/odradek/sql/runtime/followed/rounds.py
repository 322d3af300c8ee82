"""One round of a follower: it lists the end offsets, orders the new records, and publishes the tables at the latest commit.

The tables whose columns now change only through transactions, and whose copies are nearly current, are the *members* of the order.
A new order starts whenever the members change, a backlog can be skipped, or the old one waits for records that will never come.
The catalog is read after the end offsets. A source changes it before it writes the first event of a repair, so it is never too old.

A *partial* round lists only the transaction topic and the tables that have changed recently, so that idle tables cost little. If an END
record counts an event of another table, the order waits for it, and a full round follows immediately.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Protocol, final

from odradek.base.identifiers import TopicPartition
from odradek.changes.catalog import Catalog, CatalogTable
from odradek.changes.commits.commit_order import CommitOrder, Mark
from odradek.changes.commits.positions import Position, on_timeline, parse_position
from odradek.changes.commits.restarts import BACKLOG_OFFSETS, Restarts, latest_timestamp_ms, skips_backlog, unread_count
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.changes.readability import SourceReport
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.services.upstream.source_topics import Listing, SourceTopics
from odradek.services.upstream.source_watch import complete_ms_for_ordering
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.runtime.followed.deferred_tables import DeferredTables
from odradek.sql.runtime.followed.ordered_reader import OrderedReader
from odradek.sql.runtime.followed.read_positions import START, ReadPosition
from odradek.sql.runtime.followed.table_set import FollowedTable, TableSet
from odradek.sql.runtime.followed.versions import Version

# A table with a longer backlog is loaded before it becomes a member.
JOINING_OFFSETS_MAX: Final = 50_000
# Without readers, more records than this are not ordered at all.
UNREAD_OFFSETS_MAX: Final = 2_000
# The topic of a table that is being read is compared with its copy at this interval.
INSPECTION_INTERVAL_MS: Final = 5_000
_UNREAD_INSPECTION_INTERVAL_MS: Final = 60_000
_DESCRIPTION_INTERVAL_MS: Final = 1_900
# For this long after a listing, an unchanged transaction topic stands for all topics.
_LISTING_AGE_MS_MAX: Final = 1_000
# With fewer tables, a partial round would save little. It lists the topics that have changed within this time.
PARTIAL_TABLES_MIN: Final = 16
_CHANGING_MS: Final = 30_000
# For a source that has not reported its progress. Only readers who accept incomplete results get that far.
_ASSUMED_DELAY_MS: Final = 60_000
# How long one round may write checkpoints, with and without readers.
_CHECKPOINTS_S: Final = 0.02
_UNREAD_CHECKPOINTS_S: Final = 1.0


class PublishedCatalog(Protocol):
    """What a source's connector has published."""

    published: Catalog
    # The offset after its last record other than the progress.
    changed_offset: int

    @property
    def is_listed(self) -> bool: ...

    @property
    def report(self) -> SourceReport | None: ...

    async def catch_up(self) -> None: ...


@dataclass(slots=True)
class Requests:
    """What readers need from a round. The sets have the names of tables."""

    # Whether any reader is waiting, and whether one has read recently.
    is_urgent: bool = False
    is_active: bool = False
    # A transaction can read any table from a version, and a circuit needs the inputs of its views in each one.
    needs_all_tables: bool = False
    view_inputs: Collection[str] = ()
    awaited: set[str] = field(default_factory=set)
    inspected: set[str] = field(default_factory=set)
    # These have to reach their end offsets even if those are within a transaction.
    unordered: set[str] = field(default_factory=set)


@final
class Rounds:
    """`covered` is the latest mark whose transactions `version` includes, and `read_position` the latest such position."""

    def __init__(
        self,
        transaction_topic: str,
        topics: SourceTopics,
        tables: TableSet,
        formats: Callable[[], Formats],
        now_ms: Callable[[], int],
    ) -> None:
        self.version: Version | None = None
        self.covered: Mark | None = None
        self.read_position = START
        self._catalog_offset = 0
        # Whether the next round can make progress without a new record.
        self.has_more = False
        # They receive each fetch of the order.
        self.fetch_listeners: set[Callable[[Sequence[ReadBatches]], None]] = set()
        self._boundaries = TopicPartition(transaction_topic, 0)
        self._topics = topics
        self._set = tables
        self._formats = formats
        self._now_ms = now_ms
        self._reader: OrderedReader | None = None
        self._listing = Listing({}, 0)
        # The end offsets before which the catalog was last read.
        self._cataloged_ends: Mapping[TopicPartition, int] = {}
        self._has_news = False
        # By topic, the time of the last listing that had new offsets.
        self._changed_ms: dict[str, int] = {}
        self._described_ms = 0
        self._restarts = Restarts()
        # The tables that the version lacks, and the position that it would have with them.
        self._deferred = DeferredTables()
        self._cut_position = START

    @property
    def order(self) -> CommitOrder | None:
        return None if self._reader is None else self._reader.order

    @property
    def is_stalled(self) -> bool:
        return not self.has_more and self._restarts.is_stalled(self._now_ms())

    def is_member(self, table: FollowedTable) -> bool:
        return self._reader is not None and table.source.name in self._reader.tables

    def reset(self) -> None:
        """Call this after a round has failed. The version stays."""
        self._reader = None
        self._restarts.reset()
        self._described_ms = 0
        self.has_more = False

    async def run(self, requests: Requests, published: PublishedCatalog) -> None:
        """Raises SqlError, ClientError, TimeoutError, and the errors of a registry that is unavailable."""
        mark, tables = self._mark(published), self._set.tables
        was_unfinished, self.has_more = self.has_more, False
        await self._describe(requests.inspected, mark.time_ms)
        if not was_unfinished and await self._run_partially(requests, published, mark):
            return
        listing = await self._list(requests, mark.time_ms)
        due = self._set.due(listing)
        if requests.is_active or requests.is_urgent or due or was_unfinished or self._is_idle(listing):
            catalog = await self._read_catalog(published, listing)
            await self._set.inspect(self._to_inspect(requests, due, mark.time_ms), listing, self._formats())
            self._withdraw_discarded()
            await self._choose_order(catalog, listing, mark, is_active=requests.is_active)
            if self._reader is not None:
                await self._read(self._reader, listing, mark)
                await self._publish(self._reader, self._members(self._reader), requests, catalog, listing, mark)
            if self.order is None or self.order.cut is None:
                await self._complete_version(listing)
            await self._reach_ends([tables[name] for name in requests.unordered if name in tables], listing)
            self._load_others(requests, due, catalog, listing)
        self._withdraw_discarded()

    async def _run_partially(self, requests: Requests, published: PublishedCatalog, mark: Mark) -> bool:
        """Return False if this round has to be a full one. The listing keeps the time of the last full one."""
        reader, version, previous = self._reader, self.version, self._listing
        if reader is None or version is None or not self._may_be_partial(reader, version, requests, mark.time_ms):
            return False
        deferred = self._deferred.names
        names = [name for name, source in reader.tables.items() if name in deferred or self._is_listed(source, requests, mark.time_ms)]
        listed = [self._set.tables[name] for name in names]
        topics = [self._boundaries.topic, *(table.source.topic for table in listed)]
        ends = await self._topics.ends(topics)
        # The next full round must not reuse this listing.
        self._has_news = True
        partitions = [partition for topic in topics for partition in self._topics.partitions(topic)]
        new_counts = [ends.get(partition, -1) - previous.ends.get(partition, 0) for partition in partitions]
        if not new_counts or min(new_counts) < 0 or sum(new_counts) > BACKLOG_OFFSETS:
            return False
        listing = Listing({**previous.ends, **ends}, previous.time_ms)
        catalog = await self._read_catalog(published, listing)
        if catalog != version.catalog:
            return False
        self._note_listing(listing, ends, mark.time_ms)
        await self._read(reader, listing, mark)
        await self._publish(reader, [table for table in listed if table.log is not None], requests, catalog, listing, mark)
        self.has_more |= not reader.order.is_settled
        self._withdraw_discarded()
        return True

    def _may_be_partial(self, reader: OrderedReader, version: Version, requests: Requests, now_ms: int) -> bool:
        tables = self._set.tables
        if len(tables) < PARTIAL_TABLES_MIN or not 0 <= now_ms - self._listing.time_ms < _LISTING_AGE_MS_MAX:
            return False
        if not requests.is_active or requests.inspected or requests.unordered or not requests.awaited <= version.tables.keys():
            return False
        return reader.order.is_settled and not self._set.discarded and all(tables[name].log is not None for name in reader.tables)

    def _is_listed(self, table: Source, requests: Requests, now_ms: int) -> bool:
        return table.name in requests.awaited or now_ms - self._changed_ms.get(table.topic, -_CHANGING_MS) < _CHANGING_MS

    async def _read_catalog(self, published: PublishedCatalog, listing: Listing) -> dict[str, CatalogTable]:
        if listing.ends != self._cataloged_ends:
            await published.catch_up()
            self._cataloged_ends = listing.ends
        self._catalog_offset = published.changed_offset if published.is_listed else 0
        return dict(published.published.tables) if published.is_listed else {}

    async def tidy(self, *, is_active: bool) -> None:
        """Do what no reader waits for."""
        await self._set.remove_dropped()
        await self._set.save_checkpoints(_CHECKPOINTS_S if is_active else _UNREAD_CHECKPOINTS_S)
        self._withdraw_discarded()

    def _mark(self, catalog: PublishedCatalog) -> Mark:
        now_ms, report, progress = self._now_ms(), catalog.report, catalog.published.progress
        complete_ms = complete_ms_for_ordering(report)
        position: Position = {} if progress is None else on_timeline(parse_position(progress.position) or {}, progress.timeline)
        return Mark(self._set.round_number, now_ms, complete_ms, position, latest_timestamp_ms(report, now_ms))

    def _all_topics(self) -> list[str]:
        return [self._boundaries.topic, *(table.source.topic for table in self._set.tables.values())]

    async def _describe(self, inspected: set[str], now_ms: int) -> None:
        topics = self._all_topics()
        if 0 <= now_ms - self._described_ms < _DESCRIPTION_INTERVAL_MS:
            named = {table.source.topic for name, table in self._set.tables.items() if name in inspected}
            topics = [topic for topic in topics if topic in named or not self._topics.is_described(topic)]
        else:
            self._described_ms = now_ms
        if topics and await self._topics.describe(topics):
            self._set.note_topics()
            self._has_news = True
        self._topics.check_readable(self._boundaries.topic)

    async def _list(self, requests: Requests, now_ms: int) -> Listing:
        previous, order = self._listing, self.order
        is_quiet = order is not None and order.waiting_since is None and not (self._has_news or requests.is_urgent)
        if is_quiet and 0 <= now_ms - previous.time_ms < _LISTING_AGE_MS_MAX:
            ends = await self._topics.ends([self._boundaries.topic])
            if ends.get(self._boundaries) == previous.ends.get(self._boundaries):
                return previous
        ends = await self._topics.ends(self._all_topics())
        self._has_news = ends != previous.ends
        self._changed_ms = {topic: time_ms for topic, time_ms in self._changed_ms.items() if now_ms - time_ms < _CHANGING_MS}
        self._note_listing(Listing(ends, now_ms), ends, now_ms)
        return self._listing

    def _note_listing(self, listing: Listing, listed: Mapping[TopicPartition, int], now_ms: int) -> None:
        previous, self._listing = self._listing.ends, listing
        self._changed_ms.update({partition.topic: now_ms for partition, end in listed.items() if end != previous.get(partition, end)})

    def _is_idle(self, listing: Listing) -> bool:
        """Whether a round would only renew the version's mark."""
        return self.order is not None and not self.order.unread(listing.ends)

    def _to_inspect(self, requests: Requests, due: list[FollowedTable], now_ms: int) -> list[FollowedTable]:
        chosen = []
        for name, table in self._set.tables.items():
            age_ms = abs(now_ms - table.inspected_ms)
            is_read = _is_read(table, now_ms)
            is_outdated = age_ms > INSPECTION_INTERVAL_MS if is_read else age_ms > _UNREAD_INSPECTION_INTERVAL_MS and table in due
            table.needs_inspection |= is_outdated or name in requests.inspected
            may_open = table.failure is None and (requests.is_active or self._reader is not None)
            if table.needs_inspection and not table.is_loading and (may_open or name in requests.inspected or table in due):
                chosen.append(table)
        return chosen

    def _is_in_commit_order(self, table: FollowedTable, catalog: Mapping[str, CatalogTable]) -> bool:
        """During a fill, that is true of the other columns."""
        source = table.source
        described = None if source.upstream is None else catalog.get(source.upstream.collection)
        if described is None or described.offsets_for(()) is None:
            return False
        topic_id = self._topics.topic_id(source.topic)
        return not (topic_id and described.topic_id) or topic_id == described.topic_id

    async def _choose_order(self, catalog: Mapping[str, CatalogTable], listing: Listing, mark: Mark, *, is_active: bool) -> None:
        reader, tables = self._reader, self._set.tables
        members = {} if reader is None else reader.tables
        # Those that can stay members, and those that can join a new order.
        staying: dict[str, Source] = {}
        joining: dict[str, Source] = {}
        for name, table in tables.items():
            ends = self._set.ends_of(table, listing)
            if table.log is None or not ends or not self._is_in_commit_order(table, catalog):
                continue
            if table.lag(ends) <= JOINING_OFFSETS_MAX:
                joining[name] = table.source
            if name in joining or name in members:
                staying[name] = table.source
        horizon_ms = _horizon_ms(mark)
        now_ms = self._now_ms()
        is_due = reader is not None and self._restarts.is_due(reader.order, listing.ends, horizon_ms, now_ms, has_more=self.has_more)
        has_stepped = reader is not None and self._restarts.has_clock_stepped_back(reader.order, horizon_ms, mark.latest_ms)
        if reader is not None and (staying != members or is_due or has_stepped):
            reader = self._reader = None
        if reader is not None and unread_count(reader.order.offsets, listing.ends) <= (
            BACKLOG_OFFSETS if is_active else UNREAD_OFFSETS_MAX
        ):
            return
        if await self._topics.describe(self._all_topics()):
            # A new order would not notice that the events of an unknown partition are missing.
            self._set.note_topics()
            self._reader, self.has_more = None, True
            return
        starts = await self._starts(joining.values(), catalog, listing, mark)
        if not is_active and unread_count(starts, listing.ends) > UNREAD_OFFSETS_MAX:
            self._reader = None
        elif reader is None or not is_active or skips_backlog(reader.order.offsets, starts, listing.ends):
            self._reader = OrderedReader(joining, starts, self._boundaries, horizon_ms, self._formats())
            self._restarts.reset()

    async def _starts(
        self, tables: Collection[Source], catalog: Mapping[str, CatalogTable], listing: Listing, mark: Mark
    ) -> dict[TopicPartition, int]:
        """The offsets at which a new order starts."""
        horizon_ms = _horizon_ms(mark)
        starts = await self._topics.offsets_after([table.topic for table in tables], horizon_ms, listing, mark.latest_ms)
        # An END record can be slightly older than its events.
        topic, earlier_ms = self._boundaries.topic, horizon_ms - CLOCK_SKEW_MS
        if unread_count(starts, listing.ends) > UNREAD_OFFSETS_MAX and not await self._topics.has_records_after(topic, earlier_ms):
            # A source stores all its records before it lists a table as ready. So those are the rows of a snapshot, in no transaction.
            for table in tables:
                assert table.upstream is not None, "it is a source's table"
                for number, ready_offset in enumerate(catalog[table.upstream.collection].offsets_for(()) or ()):
                    partition = TopicPartition(table.topic, number)
                    if partition in starts:
                        starts[partition] = max(starts[partition], min(ready_offset, listing.ends[partition]))
        starts[self._boundaries] = (await self._topics.offsets_after([topic], earlier_ms, listing, mark.latest_ms)).get(self._boundaries, 0)
        return starts

    async def _read(self, reader: OrderedReader, listing: Listing, mark: Mark) -> None:
        order = reader.order
        order.expect(listing.ends, mark)
        unread = order.unread(listing.ends)
        if unread:
            topics = {partition.topic for partition in unread}
            reads = await self._set.fetch(unread, [table for table in self._members(reader) if table.source.topic in topics], listing)
            for listener in self.fetch_listeners:
                listener(reads)
            await self._set.in_thread(lambda _: reader.add(reads))
        else:
            order.advance()
        self.has_more |= bool(order.unread(listing.ends)) or order.needs_listing
        self._restarts.note(order, self._now_ms())

    def _members(self, reader: OrderedReader) -> list[FollowedTable]:
        """Those that have neither failed nor been discarded since the order has started."""
        tables = (self._set.tables[name] for name in reader.tables)
        return [table for table in tables if table.log is not None]

    async def _publish(
        self,
        reader: OrderedReader,
        listed: Collection[FollowedTable],
        requests: Requests,
        catalog: Mapping[str, CatalogTable],
        listing: Listing,
        mark: Mark,
    ) -> None:
        """`listed` has the members that can have new records."""
        order = reader.order
        cut = order.cut
        if cut is None:
            return
        targets, deferred = {}, DeferredTables()
        for table in listed:
            assert table.latest is not None, "a member is open"
            offsets = table.latest.snapshot.offsets
            until = {partition: max(offset, cut[TopicPartition(table.source.topic, partition)]) for partition, offset in offsets.items()}
            if table.log is None or not table.log.writer.has_index_changes:
                if until == offsets:
                    continue
                if not _is_needed(table, requests, mark.time_ms) and deferred.offer(table, until, reader.kept, mark.time_ms):
                    continue
            targets[table], table.due_ms, table.advanced_ms = until, None, mark.time_ms
        has_gaps = await self._set.advance(targets, listing, reader.kept)
        reader.forget_applied({**cut, **deferred.applied_offsets()})
        if has_gaps:
            self._doubt(order)
            return
        states = {table.source.name: table.latest for table in self._members(reader) if table.latest is not None}
        unsettled = reader.unsettled_tables(_horizon_ms(mark))
        for name in unsettled | deferred.names:
            states.pop(name, None)
        version, missing = self.version, deferred.names - unsettled
        self._deferred, self._cut_position = deferred, ReadPosition(order.cut_end, self._catalog_offset)
        if version is None or (version.tables, version.catalog, version.deferred) != (states, catalog, missing):
            self.version = Version(states, catalog, self._cut_position, deferred=missing)
        if order.covered_end is not None:
            self.read_position = ReadPosition(order.covered_end, self._catalog_offset)
        self.covered = order.covered or self.covered

    async def _complete_version(self, listing: Listing) -> None:
        """Without a cut, readers may have to use the version for long. So it gets its deferred tables."""
        version, deferred, self._deferred = self.version, self._deferred, DeferredTables()
        if version is None or not version.deferred:
            return
        missing = set(map(self._set.tables.get, version.deferred))
        targets = {table: until for table, until in deferred.targets().items() if table in missing}
        has_gaps = await self._set.advance(targets, listing, deferred.kept)
        tables = dict(version.tables)
        for table, until in targets.items():
            if not has_gaps and table.log is not None and table.latest is not None and table.latest.snapshot.offsets == until:
                tables[table.source.name] = table.latest
        if has_gaps and self.order is not None:
            self._doubt(self.order)
        self.version = Version(tables, version.catalog, self._cut_position)

    def _doubt(self, order: CommitOrder) -> None:
        order.doubt()
        self.has_more = True

    async def _reach_ends(self, tables: list[FollowedTable], listing: Listing) -> None:
        reader = self._reader
        for table in tables:
            ends = self._set.ends_of(table, listing)
            if reader is not None and table in self._members(reader) and table.lag(ends) and not self.has_more:
                await self._set.advance({table: ends}, listing, {})
                self._doubt(reader.order)
            if table.log is not None and not table.lag(ends):
                table.reached_round = self._set.round_number

    def _load_others(self, requests: Requests, due: list[FollowedTable], catalog: Mapping[str, CatalogTable], listing: Listing) -> None:
        if self._reader is None and self.has_more:
            return
        members = {} if self._reader is None else self._reader.tables
        others = {name: table for name, table in self._set.tables.items() if name not in members}
        wanted = [table for name, table in others.items() if name in requests.awaited]
        # A transaction may read any of these next.
        ready = [table for table in others.values() if requests.is_active and self._is_in_commit_order(table, catalog)]
        self._set.start_loads(wanted, [*ready, *(table for table in due if table.source.name in others)], listing)

    def _withdraw_discarded(self) -> None:
        discarded = set(self._set.discarded)
        if not discarded:
            return
        self._set.discarded -= discarded
        if self._reader is not None and not discarded.isdisjoint(self._reader.tables):
            self._reader, self.has_more = None, True
        if self.version is not None and not discarded.isdisjoint(self.version.tables):
            remaining = {name: state for name, state in self.version.tables.items() if name not in discarded}
            self.version = replace(self.version, tables=remaining)


def _is_read(table: FollowedTable, now_ms: int) -> bool:
    return now_ms - table.read_ms < 2 * INSPECTION_INTERVAL_MS


def _is_needed(table: FollowedTable, requests: Requests, now_ms: int) -> bool:
    name = table.source.name
    return requests.needs_all_tables or name in requests.view_inputs or name in requests.awaited or _is_read(table, now_ms)


def _horizon_ms(mark: Mark) -> int:
    return (mark.complete_ms or mark.time_ms - _ASSUMED_DELAY_MS) - CLOCK_SKEW_MS
