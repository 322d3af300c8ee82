"""A verification or a repair. It runs in steps between the rounds of its session, so the sink keeps writing meanwhile.

For each table, it notes the copy's offsets, reads the target, and then reads the topic to its end. The task is the only writer, so a
key without a record after those offsets must have been the same in both. A repair that has found differences compares those tables again.
An automatic repair leaves foreign rows, unless it completes a takeover.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import aclosing, nullcontext
from typing import Final, TypeVar, final

from msgspec.structs import replace

from odradek.base.identifiers import TopicPartition
from odradek.changes.copy_status import UNREADABLE_TARGET, JobKind, JobState, JobStatus, TableComparison
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.comparison import Comparison, Unexplained
from odradek.connect.copying.copies import Copies, SinkMemory
from odradek.connect.copying.foreign_rows import keys_of_topics
from odradek.connect.copying.links import waiting_for
from odradek.connect.copying.reading import BATCH_RECORDS
from odradek.connect.copying.relations import Readiness, Relations
from odradek.connect.copying.spellings import Spellings
from odradek.connect.copying.table_copy import TableCopy
from odradek.connect.copying.withheld import WithheldKeys
from odradek.connect.plugin.row_target import RowTarget
from odradek.services.upstream.source_topics import SourceTopics, has_gaps, next_offset_of, record_lists

Rows = TypeVar("Rows")

# A status is one record, so only the first tables with differences list their keys.
_TABLES_WITH_KEYS_MAX: Final = 20
_PROBLEM_CHARACTERS_MAX: Final = 500
_DELETED_START: Final = "the first records of its topic were deleted, so the topic no longer shows which rows the copy should have"


def relation_named(name: str, relations: Collection[str], source: str) -> str:
    """A user can omit a table's schema, or write its source as in SQL, if only one table fits. Any other name stays as it is."""
    if name in relations:
        return name
    spellings = {name.lower(), name.lower().removeprefix(f"{source.lower()}.")}
    found = [relation for relation in relations if spellings & {relation.lower(), relation.lower().partition(".")[2]}]
    return found[0] if len(found) == 1 else name


class _Outdated(Exception):
    """The copy or its relation has changed, so its comparison starts again."""


@final
class _TableJob:
    def __init__(self, copy: TableCopy, target: RowTarget, topics: SourceTopics) -> None:
        self.copy = copy
        self.comparison = Comparison(copy.table, target.stored_form(copy.table))
        self.result = TableComparison(copy.relation.name, copy.relation.topic)
        self.failures = WithheldKeys()
        self.unexplained = Unexplained()
        self.has_fixes = False
        self.started_s = time.monotonic()
        self._topics, self._generation = topics, copy.generation
        self._starts = {partition: copy.offset(partition) for partition in topics.partitions(copy.relation.topic)}
        self._offsets: dict[TopicPartition, int] = {}
        self._spellings = Spellings() if copy.state.has_key_spellings else None

    def close(self) -> None:
        self.comparison.close()
        self.failures.clear()
        if self._spellings is not None:
            self._spellings.close()

    def check(self) -> None:
        if self.copy.generation != self._generation or self.copy.relation.readiness is not Readiness.READY:
            raise _Outdated

    async def read_topic(self) -> AsyncGenerator[int]:
        """Read up to the present end, and yield the number of records in each fetch.

        Compaction removes a record only for a later one, so it reads again after a gap.
        """
        is_compacted = True
        while is_compacted:
            is_compacted = False
            for partition, end in (await self._topics.ends([self.result.topic])).items():
                start = self._starts.get(partition, 0)
                while (offset := self._offsets.get(partition, 0)) < end:
                    (read,) = await self._topics.fetch({partition: range(offset, min(start, end) if offset < start else end)})
                    count = sum([await self._add(records, is_changed=offset >= start) for records in record_lists(read, BATCH_RECORDS)])
                    self._offsets[partition] = next_offset_of(read)
                    is_compacted |= has_gaps(read)
                    yield count

    async def _add(self, records: Sequence[ConsumerRecord], *, is_changed: bool) -> int:
        decoded, _ = await self.copy.decode(records)
        self.failures.update(decoded.record_keys, [(failure.record_key, failure.problem) for failure in decoded.failures])
        if is_changed:
            self.comparison.add_changed(decoded)
        else:
            self.comparison.add_expected(decoded if self._spellings is None else self._spellings.resolve(decoded))
            if len(decoded.changes) < len(records):
                # After a change of the key schema, the deletes of the former keys are no changes.
                changed_keys = {record_key for record_key, _, _ in decoded.changes}
                others = [record for record in records if record.key not in changed_keys]
                self.comparison.add_known(self.copy.decoder.keys_in_any_schema(others))
        return len(records)

    async def catch_up(self) -> None:
        """Afterwards, the comparison knows every key that the sink has written."""
        self.check()
        async for _ in self.read_topic():
            pass


@final
class Job:
    """`status` is current after each step."""

    def __init__(
        self, status: JobStatus, names: Sequence[str], relations: Relations, copies: Copies, target: RowTarget, topics: SourceTopics,
        memory: SinkMemory, check_cancelled: Callable[[], None],
    ) -> None:  # fmt: skip
        """Without `names`, it covers all relations. `check_cancelled` raises to end a step that cannot pause."""
        self.status = replace(status, state=JobState.RUNNING)
        self._names, self._relations, self._copies, self._target, self._topics = names, relations, copies, target, topics
        self._memory, self._check_cancelled = memory, check_cancelled
        self._results: dict[str, TableComparison] = {}
        self._sent_again: set[str] = set()
        self._written: set[str] = set()
        # By relation, the rows that differed at its last comparison, apart from the withheld ones.
        self.remaining: dict[str, Unexplained] = {}
        # By relation, when that comparison has started, on the monotonic clock.
        self.started_s: dict[str, float] = {}
        # While a repair reads back what it has written, the results of its first pass.
        self._repaired: dict[str, TableComparison] = {}
        self._steps = self._run()

    async def step(self) -> bool:
        """Return whether the next step can make progress immediately. All writes must be at the end of a source transaction."""
        return await anext(self._steps, False)

    async def close(self) -> None:
        await self._steps.aclose()

    async def restart(self) -> None:
        """Call it before a migration, which could wait for the job's scan. The results of other tables stay."""
        await self._steps.aclose()
        self._steps = self._run()

    def _report(self, activity: str, row_count: int = 0) -> None:
        self.status = replace(self.status, activity=activity, rows=self.status.rows + row_count)

    async def _run(self) -> AsyncGenerator[bool]:
        while not self._relations.by_name:
            self._report("waiting for the list of tables")
            yield False
        present = [name for name, relation in self._relations.by_name.items() if relation.readiness is not Readiness.DROPPED]
        wanted = (relation_named(name, self._relations.by_name, self._relations.source) for name in self._names)
        names = list(dict.fromkeys(wanted)) or present
        unknown = [name for name in names if name not in self._relations.by_name]
        if unknown or (self.status.kind == JobKind.VERIFY and not self._target.is_readable):
            problem = UNREADABLE_TARGET
            if unknown:
                problem = f"the sink does not copy {unknown[0]:.200}, or has several such tables. DESCRIBE SINK lists them as SCHEMA.TABLE"
            self.status = replace(self.status, state=JobState.FAILED, activity="", problem=problem)
            return
        if not self._target.is_readable:
            async with aclosing(self._send_again(names)) as waits:
                async for _ in waits:
                    yield False
        while pending := [name for name in names if name not in self._results] or self._start_reading_back():
            try:
                async with aclosing(self._run_tables(pending)) as steps:
                    async for is_busy in steps:
                        yield is_busy
            except _Outdated:
                yield False
        results = [self._final_result(name) for name in names]
        with_keys = [result.relation for result in results if result.keys][:_TABLES_WITH_KEYS_MAX]
        tables = tuple(result if result.relation in with_keys else replace(result, keys=()) for result in results)
        self.status = replace(self.status, state=JobState.DONE, activity="", tables=tables)

    @property
    def _writes(self) -> bool:
        return self.status.kind == JobKind.REPAIR and not self._repaired

    @property
    def _is_automatic(self) -> bool:
        return not self.status.id

    def _start_reading_back(self) -> list[str]:
        """Return the tables that a repair has written. A target can accept a row and store another value."""
        written = [name for name in self._results if name in self._written and name in self.remaining]
        if not self._writes:
            return []
        for name in written:
            self._repaired[name] = self._results.pop(name)
            del self.remaining[name]
        return written

    def _final_result(self, name: str) -> TableComparison:
        result = self._results[name]
        if name not in self._repaired:
            return result
        problem = result.problem
        if count := sum(self.remaining.get(name, ())):
            rows = "1 row still differs" if count == 1 else f"{count:,} rows still differ"
            problem = f"{rows} after the repair. Check the types of the target's columns, its triggers and its other writers"
        return replace(self._repaired[name], problem=problem)

    async def _send_again(self, names: Sequence[str]) -> AsyncGenerator[None]:
        """The session empties such a copy, and writes all rows. It restarts this job then."""
        for name in names:
            while name not in self._results:
                problem, relation = await self._obstacle(name), self._relations.by_name.get(name)
                if problem == "" and name not in self._sent_again:
                    self._copies.by_relation[name].state.needs_repair = True
                    self._copies.by_relation[name].is_resend_requested = True
                    self._sent_again.add(name)
                elif problem is not None:
                    problem = problem or self._copies.by_relation[name].problem
                    self._results[name] = TableComparison(name, relation.topic if relation else "", problem=problem)
                    await self._copies.commit()
                self._report(f"writing all rows of {name} again")
                yield

    async def _run_tables(self, names: Sequence[str]) -> AsyncGenerator[bool]:
        """The tables with foreign keys are repaired last, in one transaction."""
        linked: list[_TableJob] = []
        try:
            for name in names:
                async with aclosing(self._run_table(name, linked)) as steps:
                    async for is_busy in steps:
                        yield is_busy
            await self._repair_together(linked)
        finally:
            for table in linked:
                table.close()

    async def _run_table(self, name: str, linked: list[_TableJob]) -> AsyncGenerator[bool]:
        """A table whose repair has to wait for others is added to `linked`, and stays open."""
        while (problem := await self._obstacle(name)) is None:
            self._report(f"waiting for {name} to be copied")
            yield False
        if problem:
            relation = self._relations.by_name.get(name)
            self._results[name] = TableComparison(name, relation.topic if relation else "", problem=problem)
            return
        await self._copies.commit()
        table, is_repair = _TableJob(self._copies.by_relation[name], self._target, self._topics), self._writes
        try:
            async with aclosing(self._compare(table)) as steps:
                async for _ in steps:
                    yield True
                    self._check(table)
            if is_repair and table.copy.is_linked:
                linked.append(table)
                return
            while is_repair and await self._fix_some(table):
                await self._copies.commit()
                yield True
                self._check(table)
            await self._finish([table])
        finally:
            if table not in linked:
                table.close()

    async def _repair_together(self, tables: Sequence[_TableJob]) -> None:
        for table in tables:
            self._check(table)
        for table in tables:
            while await self._fix_some(table):
                self._check_cancelled()
        await self._finish(tables)

    def _check(self, table: _TableJob) -> None:
        if self._copies.by_relation.get(table.result.relation) is not table.copy:
            raise _Outdated
        table.check()

    async def _obstacle(self, name: str) -> str | None:
        """Why the table cannot be compared. None if waiting will help."""
        relation, copy = self._relations.by_name.get(name), self._copies.by_relation.get(name)
        if relation is None:
            return "the sink no longer copies it"
        if relation.readiness in (Readiness.BLOCKED, Readiness.DROPPED):
            return relation.problem
        if name in self._memory.blocks and copy is None:
            return self._memory.blocks[name].problem
        if copy is None:
            return None
        if not copy.state.is_complete or self._copies.needs_migration(copy):
            return self._blocked_link(name) if copy.is_linked else None
        if relation.readiness is Readiness.SETTLING or relation.is_backfilling:
            return None
        if not any((await self._topics.starts([relation.topic])).values()):
            return ""
        copy.state.has_lost_records |= copy.state.needs_repair
        return _DELETED_START

    def _blocked_link(self, linked: str) -> str | None:
        """A table with foreign keys can wait for a blocked one, which is not retried during a job. So the job must not wait too."""
        for name, block in self._memory.blocks.items():
            if name not in self._copies.by_relation and waiting_for([name], [linked], self._memory.links):
                return f"it has foreign keys, so it waits for {name}, which is blocked: {block.problem}"
        return None

    async def _compare(self, table: _TableJob) -> AsyncGenerator[None]:
        name, withheld_count = table.result.relation, table.copy.withheld.count
        async with aclosing(self._target.scan(table.copy.table)) as batches:
            while (rows := await self._next_rows(name, batches)) is not None:
                table.comparison.add_stored(rows)
                self._report(f"reading the copy of {name}", len(rows))
                yield
        async with aclosing(table.read_topic()) as fetches:
            async for count in fetches:
                self._report(f"reading the topic of {name}", count)
                yield
        state = table.copy.state
        async with aclosing(keys_of_topics(table.copy, state.shape, state.former_topics, self._topics)) as lists:
            async for keys in lists:
                table.comparison.add_known(keys)
                self._report(f"reading a former topic of {name}", len(keys))
                yield
        self._report(f"comparing {name}")
        finding = asyncio.ensure_future(asyncio.to_thread(table.comparison.find_differences, name, table.result.topic))
        try:
            while not (await asyncio.wait([finding], timeout=0.1))[0]:
                yield
        finally:
            table.comparison.interrupt()
            await asyncio.gather(finding, return_exceptions=True)
        table.result = finding.result()
        if not self._writes:
            # A retry can have written a withheld row after the scan has passed it.
            retried_count = max(withheld_count - table.copy.withheld.count, 0)
            own_count, foreign_count = table.comparison.count_unexplained(table.copy.withholds)
            table.unexplained = Unexplained(max(own_count - retried_count, 0), foreign_count)
        elif not self._deletes_foreign_rows(table):
            table.unexplained = Unexplained(foreign=table.result.foreign)

    def _deletes_foreign_rows(self, table: _TableJob) -> bool:
        return not self._is_automatic or table.copy.state.is_taking_over

    async def _next_rows(self, name: str, batches: AsyncGenerator[Rows]) -> Rows | None:
        """A repair would otherwise fail the whole sink again in every session. A comparison must not block a table."""
        with self._copies.blaming(name) if self._writes else nullcontext():
            return await anext(batches, None)

    async def _fix_some(self, table: _TableJob) -> bool:
        await table.catch_up()
        fixes = table.comparison.take_fixes(BATCH_RECORDS, deletes_foreign=self._deletes_foreign_rows(table))
        if fixes is None:
            return False
        if fixes and not table.has_fixes:
            table.has_fixes = True
            await self._on_first_fix(table)
        with self._copies.blaming(table.result.relation):
            # Only a batch of extra rows removes their leftover fields.
            rejected = await table.copy.write([change for change in fixes if change[2] is None])
            rejected += await table.copy.write([change for change in fixes if change[2] is not None])
        table.copy.withheld.update([record_key for record_key, _, _ in fixes], rejected)
        self._report(f"repairing {table.result.relation}", len(fixes))
        return True

    async def _on_first_fix(self, table: _TableJob) -> None:
        """An automatic repair is recorded before it writes, so that a crash cannot hide it."""
        result, kept_count = table.result, table.unexplained.foreign
        self._written.add(result.relation)
        if self._is_automatic:
            reason = f"{result.missing:,} missing, {result.different:,} different and {result.extra - kept_count:,} extra rows"
            await self._copies.record_repair(result.relation, reason)

    async def _finish(self, tables: Sequence[_TableJob]) -> None:
        for table in tables if self._writes else ():
            for page in table.failures.pages(BATCH_RECORDS):
                table.copy.withheld.update((), page)
            if table.unexplained.foreign:
                await self._copies.record_foreign_rows(table.result.relation, table.unexplained.foreign)
            table.copy.on_repaired(has_foreign_rows=bool(table.unexplained.foreign))
        await self._copies.commit()
        for table in tables:
            self.remaining[table.result.relation] = table.unexplained
            self.started_s[table.result.relation] = table.started_s
            problem = table.copy.problem or table.failures.problem or table.copy.relation.problem
            self._results[table.result.relation] = replace(table.result, problem=problem[:_PROBLEM_CHARACTERS_MAX])
