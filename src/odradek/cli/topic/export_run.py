"""Runs an export: selects the offsets and columns, then writes each fetch to the files, with progress on stderr."""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NoReturn, final

import pyarrow as pa

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.base.units import bytes_text, duration_text
from odradek.cli.common.chosen_registry import chosen_registry
from odradek.cli.common.cluster_command import Report, on_cluster
from odradek.cli.common.cluster_registry import registry_of
from odradek.cli.common.partition_arguments import PartitionSelection, refuse_unusable, selected
from odradek.cli.output.recovery_line import SHOWN_AFTER_MS
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON, lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.export_history import ExportHistory
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.arrow_batches import as_table
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader, ReadBatches
from odradek.client.errors import ClientError
from odradek.iceberg.registered_values import RegisteredValues
from odradek.tables.destination import Destination, UnknownDestination, destination
from odradek.tables.layout import Form, Layout, NoObjects, misfit_count, misfits_text
from odradek.tables.misfit_records import describe_misfits
from odradek.tables.topic_files import ExistingFiles, ForeignFiles, TopicFiles
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import END, Position, time_window
from odradek.values.inference import integer_format

# The column types are inferred from the first and last records of a few partitions.
SAMPLE_PARTITIONS_MAX: Final = 8
SAMPLE_RECORDS_MAX: Final = 1_000
SAMPLE_FETCH_BYTES: Final = 256 << 10
MISFIT_PATHS_MAX: Final = 1_000
_CHANGED_LENGTH_MAX: Final = 500

Ranges = Mapping[TopicPartition, OffsetRange]


@final
@dataclass(slots=True)
class _Figures:
    """The progress of an export."""

    offsets_total: int
    offsets_done: int = 0
    bytes_read: int = 0
    records: int = 0
    misfits: int = 0
    misfit_paths: Counter[str] = field(default_factory=Counter)

    def text(self, elapsed_ms: int) -> str:
        """Format the progress line. Offsets without a visible record count as done."""
        parts = [f"exporting: {self.offsets_done:,} of {self.offsets_total:,} records"]
        if elapsed_ms and self.offsets_done:
            parts.append(f"{bytes_text(self.bytes_read * 1_000 // elapsed_ms)}/s")
            parts.append(f"{duration_text(elapsed_ms * (self.offsets_total - self.offsets_done) // self.offsets_done)} left")
        return ", ".join(parts)


def export_topic(options: argparse.Namespace) -> int:
    """Export the topic that the options name; returns the exit code."""
    try:
        target = destination(options.to, os.environ)
        existing = _existing(target, options)
    except UnknownDestination as error:
        raise CommandFailed(str(error), code=ExitCode.WRONG_USAGE) from error
    except OSError as error:
        raise CommandFailed(f"{options.to} cannot be read: {error}") from error

    try:
        with ExitStack() as stack:
            has_registry = options.registry is not None or options.registry_config is not None
            values = RegisteredValues(stack.enter_context(chosen_registry(options))) if has_registry else None
            if values is None and Form.SCHEMA in (options.keys, options.values) and (saved := registry_of(options)) is not None:
                values = RegisteredValues(stack.enter_context(saved))

            async def work(admin: AdminClient) -> int:
                return (await _exported(admin, options, target, existing, values)).show()

            return on_cluster(options, work)
    except KeyboardInterrupt:
        kept = "nothing was written" if target.is_file else "finished files are complete, and --resume continues after them"
        print(f"\ninterrupted: {kept}", file=sys.stderr)
        return ExitCode.INTERRUPTED


def _existing(target: Destination, options: argparse.Namespace) -> ExistingFiles | None:
    """Check the destination, and return the existing files if the export resumes.

    Raises:
        CommandFailed: the destination has data that must not be overwritten.
    """
    if target.is_file:
        if options.resume:
            raise CommandFailed("--resume is for a directory, and --to names a file", code=ExitCode.WRONG_USAGE)
        if not options.overwrite and target.exists():
            raise CommandFailed(f"{options.to} exists", help_line="--overwrite replaces it")
        return None
    if options.overwrite:
        raise CommandFailed("--overwrite is for a file, and --to names a directory", code=ExitCode.WRONG_USAGE)
    if not options.resume:
        if target.tables():
            raise CommandFailed(
                f"{options.to} already contains exported files", help_line="use --resume to append new records, or choose another directory"
            )
        return None
    try:
        return ExistingFiles(target, options.topic)
    except ForeignFiles as error:
        raise CommandFailed(
            f"{error} in {options.to} is not from an export of {options.topic}", help_line="choose another directory"
        ) from error


async def _exported(
    admin: AdminClient, options: argparse.Namespace, target: Destination, existing: ExistingFiles | None, values: RegisteredValues | None
) -> Report:
    isolation_level = IsolationLevel[options.isolation_level.upper()]
    timeout_s = options.timeout / 1_000
    reader = PartitionReader(admin.requester, timeout_s, isolation_level)
    # `--resume` would never export the later records that a window skips, so a directory ends at the first of them.
    window = time_window(options.begin, options.end) if target.is_file else None
    finder = OffsetFinder(admin.requester, timeout_s, isolation_level)
    ranges = await _ranges(admin, options, finder, options.end if window is None else END, existing)
    history = ExportHistory(admin.requester, options.topic, timeout_s)
    await history.start({partition: wanted.until for partition, wanted in ranges.items()}, existing)
    is_resumed = existing is not None and existing.schema is not None
    if existing is not None and is_resumed:
        layout = Layout.of_schema(existing.schema)
    else:
        sampler = PartitionReader(admin.requester, timeout_s, isolation_level, fetch_bytes_max=SAMPLE_FETCH_BYTES)
        layout = await _layout(options, sampler, ranges, values)
    _check_typed(options, layout, values, is_resumed=is_resumed, is_empty=not any(ranges.values()))
    try:
        while True:
            figures, plan = _Figures(sum(map(len, ranges.values()))), ReadingPlan(ranges)
            files = TopicFiles(target, options.topic, layout.schema, history.at)
            writer = _Writer(files, options.topic, layout, figures, values, is_resumed=is_resumed, keeps_misfits=options.keep_misfits)
            await _written(reader, plan, writer, window, history)
            if writer.layout == layout:
                break
            layout = writer.layout
            print("note: some records need other columns than the sample, so the export starts again", file=sys.stderr)
    except ClientError:
        # A timeout of the client is an OSError too, and is not caused by the destination.
        raise
    except OSError as error:
        raise CommandFailed(f"{options.to} cannot be written: {error}") from error
    except CorruptRecords as error:
        raise CommandFailed(f"a record cannot be read: {error}") from error
    row = {"topic": options.topic, "partitions": len(ranges), "records": figures.records, "files": files.files_count}
    size = {"size_bytes": files.bytes_written} if options.output == JSON else {"size": bytes_text(files.bytes_written)}
    report = Report(lines_of(options.output, [*row, *size, "to"], [row | size | {"to": options.to}]))
    report.notes = [
        f"warning: {one.partition} lost offsets {one.offsets.first} to {one.offsets.until - 1} before they were read"
        for one in plan.deleted
    ]
    if figures.misfits:
        report.notes.append(f"note: {figures.misfits:,} keys or values do not fit their columns; key_bytes and value_bytes have them")
    if figures.misfit_paths:
        report.notes.append(f"warning: these are null in some rows: {misfits_text(figures.misfit_paths)}")
    if values is not None and values.has_rendered_types and options.values == Form.AUTO and not is_resumed:
        report.notes.append("note: the columns lack the schema's decimal, time, UUID and binary types; --values schema keeps them")
    return report


def _check_typed(options: argparse.Namespace, layout: Layout, values: RegisteredValues | None, *, is_resumed: bool, is_empty: bool) -> None:
    """Raises CommandFailed if typed columns are needed and cannot be written."""
    wanted = {part for part, form in (("key", options.keys), ("value", options.values)) if form == Form.SCHEMA}
    if values is None and (wanted or layout.typed):
        raise CommandFailed("column types from schemas need a registry", help_line="add --registry URL", code=ExitCode.WRONG_USAGE)
    for part in sorted(wanted - layout.typed):
        if is_resumed:
            raise CommandFailed(
                f"the files in {options.to} were exported without --{part}s schema", help_line="export into a new directory"
            )
        if not is_empty:
            raise CommandFailed(f"most sampled {part}s have no schema in this registry", help_line=f"check --registry, or omit --{part}s")


async def _ranges(
    admin: AdminClient, options: argparse.Namespace, finder: OffsetFinder, until: Position, existing: ExistingFiles | None
) -> Ranges:
    """Return the offset range of each partition. The end offsets are fixed now, so that the export of a busy topic terminates."""
    cluster = await admin.describe_topics([options.topic])
    partitions = selected([PartitionSelection(options.topic, options.partition)], cluster)
    refuse_unusable(partitions, cluster)
    readable = await finder.offsets(END, partitions)
    begin = await _offsets(finder, options.begin, partitions)
    end = await _offsets(finder, until, partitions)
    if until.timestamp_ms is not None and any(end[one] < readable[one] for one in partitions):
        print("note: each partition stops at its first record at or after --until; --resume continues there", file=sys.stderr)
    if existing is not None:
        begin |= {one: existing.next_offsets[one.partition] for one in partitions if one.partition in existing.next_offsets}
    return {one: OffsetRange(begin[one], min(end[one], readable[one])) for one in partitions}


async def _offsets(finder: OffsetFinder, where: Position, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, int]:
    if where.timestamp_ms is not None:
        return await finder.offsets(where, partitions)
    return await finder.offsets(where, partitions, lambda warning: print(f"warning: {warning}", file=sys.stderr))


async def _layout(options: argparse.Namespace, reader: PartitionReader, ranges: Ranges, values: RegisteredValues | None) -> Layout:
    """Choose the columns from the options and a sample of records.

    Raises:
        CommandFailed: the values do not have the specified format.
    """
    sample: list[pa.Table] = []
    for partition, wanted in list(ranges.items())[:SAMPLE_PARTITIONS_MAX]:
        first_end = min(wanted.first + SAMPLE_RECORDS_MAX, wanted.until)
        for part in (OffsetRange(wanted.first, first_end), OffsetRange(max(first_end, wanted.until - SAMPLE_RECORDS_MAX), wanted.until)):
            async with aclosing(reader.read(ReadingPlan({partition: part}))) as fetches:
                async for batches in fetches:
                    raw = as_table(batches)
                    sample.append(raw)
                    # One fetch is a good enough sample of this range.
                    break
    for side, form in (("key", options.keys), ("value", options.values)):
        present = [one for raw in sample for one in raw.column(side).drop_null().to_pylist()]
        if form == Form.AUTO and values is None and (name := integer_format(present)):
            print(f"note: the {side}s look like Java's binary numbers; --{side}s {name} exports them as numbers", file=sys.stderr)
    try:
        if values is not None:
            keys = Form.SCHEMA if (options.keys, options.values) == (Form.AUTO, Form.SCHEMA) else Form(options.keys)
            return values.layout(options.topic, sample, keys=keys, values=Form(options.values))
        return Layout.chosen(keys=Form(options.keys), values=Form(options.values), sample=sample).with_text_types(sample)
    except NoObjects:
        raise CommandFailed(
            f"no value in a sample of {sum(map(len, sample)):,} records is a JSON object with fields",
            help_line="use --values text or bytes",
        ) from None


@final
class _Writer:
    """Converts fetched batches to rows and writes them. All methods run in one thread.

    Once a record needs a wider `layout`, the writer deletes its files. It only reads the rest, to find the layout for the next pass.
    """

    def __init__(
        self,
        files: TopicFiles,
        topic: str,
        layout: Layout,
        figures: _Figures,
        values: RegisteredValues | None,
        *,
        is_resumed: bool,
        keeps_misfits: bool,
    ) -> None:
        self.figures = figures
        self.files = files
        self._topic = topic
        self.layout = self._written_layout = layout
        self._values = values
        self._is_resumed = is_resumed
        self._keeps_misfits = keeps_misfits

    def write(self, read: ReadBatches, window: range | None) -> None:
        raw = as_table(read, window)
        table, paths = self._arranged(raw)
        self._widen(raw, table, paths)
        if paths and self.layout == self._written_layout and not self._keeps_misfits:
            self._reject(raw)
        self.figures.misfit_paths = Counter(dict((self.figures.misfit_paths + paths).most_common(MISFIT_PATHS_MAX)))
        next_offset = min(read.fetched.next_offset, read.wanted.until)
        if self.layout == self._written_layout:
            self.files.write(read.partition.partition, read.wanted.first, next_offset, table, read.fetched.batches)
        self.figures.records += len(table)
        self.figures.misfits += misfit_count(table)
        self.figures.bytes_read += len(read.fetched.batches)
        self.figures.offsets_done += next_offset - read.wanted.first

    def _arranged(self, raw: pa.Table) -> tuple[pa.Table, Counter[str]]:
        paths = Counter[str]()
        arrange = self.layout.arranged if self._values is None else partial(self._values.arranged, self._topic, self.layout)
        return arrange(raw, misfits=paths), paths

    def _reject(self, raw: pa.Table) -> NoReturn:
        # The remedy repeats the command, which needs the destination as it was.
        self.files.discard()
        raise CommandFailed(
            describe_misfits(raw, lambda part: self._arranged(part)[1]),
            help_line="add --keep-misfits to export such records with null there, and the original in value_bytes or key_bytes",
        )

    def _widen(self, raw: pa.Table, arranged: pa.Table, misfit_paths: Counter[str]) -> None:
        layout, values = self.layout, self._values
        misfits = layout.misfit_values(arranged) if values is None else values.misfit_values(self._topic, layout, raw, arranged)
        self.layout = layout.widened(misfits, misfit_paths, adds_fields=True)
        if self.layout == layout:
            return
        if self._is_resumed:
            changed = ", ".join(f"{field.name} ({field.type})" for field in self.layout.value if field not in list(layout.value))
            raise CommandFailed(
                f"new records need columns that the exported files lack: {changed[:_CHANGED_LENGTH_MAX]}",
                help_line="export into a new directory, which gets those columns",
            )
        self.files.discard()


async def _written(reader: PartitionReader, plan: ReadingPlan, writer: _Writer, window: range | None, history: ExportHistory) -> None:
    """Write all ranges in the plan."""
    line = status_line()
    loop = asyncio.get_running_loop()
    started_s = time.monotonic()
    is_whole = False
    try:
        # Exiting the pool joins its thread, so no write is in progress when the files are abandoned.
        with ThreadPoolExecutor(1, "export") as pool:
            async with aclosing(reader.read(plan)) as fetches:
                async for read in fetches:
                    await loop.run_in_executor(pool, writer.write, read, window)
                    elapsed_ms = round((time.monotonic() - started_s) * 1_000)
                    if elapsed_ms >= SHOWN_AFTER_MS:
                        line.show(writer.figures.text(elapsed_ms))
            await history.check()
            await loop.run_in_executor(pool, writer.files.finish)
        is_whole = True
    finally:
        line.clear()
        if not is_whole:
            writer.files.abandon()
