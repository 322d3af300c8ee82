"""Feeds files or stdin to a producer: plain lines in bulk, and all other input one record at a time."""

from __future__ import annotations

import argparse
import io
import os
import sys
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import TYPE_CHECKING, BinaryIO, Final, final

from odradek.base.errors import Misuse, OdradekError
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.input_progress import InputProgress
from odradek.client.errors import ClientError
from odradek.client.producer.core.line_block import LineBlock
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import BufferFull, Producer
from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.records.record import Header
from odradek.toolkit.files.csv_rows import CsvOptions
from odradek.toolkit.files.input_record import InputRecord
from odradek.toolkit.files.read_ahead import ReadAhead
from odradek.toolkit.files.record_input import LINES, RAW_LINES, field_of, format_of, line_blocks, records_in

if TYPE_CHECKING:
    from odradek.cli.records.schema_encoding import Encoder

STANDARD_INPUT: Final = "-"
PROGRESS_AFTER_S: Final = 2.0
# Faster updates would be unreadable.
PROGRESS_EVERY_S: Final = 0.2
# How far the reader thread may run ahead of the producer.
BLOCKS_AHEAD: Final = 4
RECORDS_AHEAD: Final = 10_000
BYTES_AHEAD: Final = 16 << 20
# This many rows of a CSV file are checked for numbers.
SUGGESTION_ROWS_MAX: Final = 100


@final
class RecordWriting:
    """Produces the input that the options of `odradek produce` specify."""

    def __init__(
        self, options: argparse.Namespace, producer: Producer, encoders: tuple[Encoder | None, Encoder | None], now_s: Callable[[], float]
    ) -> None:
        self._options = options
        self._producer = producer
        self._encode_key, self._encode_value = encoders
        self._now_s = now_s
        self._began_s = now_s()
        self._tells_from_s = 0.0
        pairs = (pair for one in options.header for pair in parse_assignments([one], option="--header").items())
        self._headers = [Header(name, os.fsencode(text)) for name, text in pairs]
        self._header_names = {one.key for one in self._headers}
        self._delimiter = options.key_delimiter
        self._line, self._source = status_line(), InputProgress()
        self._count = 0
        self._partition_count: int | None = None
        self._retention_warning: str | None = None
        self._error: ClientError | None = None
        # The block being sent, its file, and the number of lines before it in that file.
        self._lines: LineBlock | None = None
        self._name = ""
        self._lines_before = 0

    async def run(self) -> None:
        """Send records until the input ends or a record fails.

        Raises:
            CommandFailed: a file cannot be opened, or a record cannot be sent.
            InvalidInput: a file does not match its format.
        """
        options = self._options
        formats = {options.format or format_of(name) for name in options.files}
        given = (
            options.key,
            self._delimiter,
            options.key_from,
            options.partition,
            options.timestamp,
            options.time_from,
            self._encode_value,
        )
        has_only_lines = formats <= {LINES, RAW_LINES}
        try:
            if has_only_lines and not any(one is not None for one in given) and not self._headers and not options.empty_is_null:
                await self._producer.send_stream(options.topic, self._read_lines())
            else:
                await self._run_by_record()
        except ClientError as error:
            self._error = error
        except Misuse as error:
            raise self._unsendable(error) from error
        finally:
            self._line.clear()

    def outcome(self) -> tuple[int, int, ClientError | None]:
        """Return the number of records written, the number that failed, and the error."""
        done = self._producer.statistics()
        return done.records, done.errors, self._error

    async def warn_of_retention(self) -> None:
        if self._retention_warning is None:
            topic, size_bytes = self._options.topic, self._producer.statistics().bytes
            self._retention_warning = await self._producer.retention_warning(topic, size_bytes=size_bytes)
            if self._retention_warning is not None:
                print(f"warning: {self._retention_warning}", file=sys.stderr)

    def _unsendable(self, error: Misuse) -> CommandFailed:
        """Return the error for a record that the producer rejected, with its position in the input."""
        where = f"record {self._count + 1:,}"
        if self._lines is not None:
            where = f"{_title(self._name)}, line {self._lines_before + self._lines.passed:,}"
        help_line = f"to allow larger records, raise --set {MAX_REQUEST_SIZE.name}=BYTES and the topic's max.message.bytes"
        return CommandFailed(f"{where}: {error}", help_line=help_line, code=ExitCode.WRONG_USAGE)

    async def _read_lines(self) -> AsyncGenerator[LineBlock]:
        async for blocks in ReadAhead(self._line_blocks(), BLOCKS_AHEAD):
            for name, lines in blocks:
                if name != self._name:
                    self._name, self._lines_before = name, 0
                self._lines = lines
                yield lines
                self._count += lines.count
                self._lines_before += lines.passed
                self._told()

    async def _run_by_record(self) -> None:
        if self._options.partition is not None:
            await self._check_partition()
        under_way: list[Delivery] = []
        async for records in ReadAhead(self._records(), RECORDS_AHEAD, _weight):
            for record in records:
                if record.partition is not None and self._partition_count is None:
                    self._partition_count = await self._producer.partitions(self._options.topic)
                delivery = self._send(record)
                while delivery is None:
                    await self._producer.wait_for_buffer_space()
                    delivery = self._send(record)
                under_way.append(delivery)
                self._count += 1
            # A long load could lose its first records before it ends.
            if self._count == len(records):
                await self.warn_of_retention()
            self._told()
            under_way = self._left(under_way)
            if self._error is not None:
                return
        await self._producer.flush()
        self._left(under_way)

    async def _check_partition(self) -> None:
        """Fail fast on an unknown partition, because the producer would wait for it to be created."""
        topic, index = self._options.topic, self._options.partition
        count = await self._producer.partitions(topic)
        if not 0 <= index < count:
            raise CommandFailed(f"topic {topic} has partitions 0 to {count - 1}, not {index}", code=ExitCode.REFUSED)

    def _send(self, record: InputRecord) -> Delivery | None:
        """Send a record. Returns None if the producer's buffer is full."""
        options = self._options
        key = record.key if options.key is None else os.fsencode(options.key)
        if options.key_from is not None:
            key = field_of(record, options.key_from)
        value = None if options.empty_is_null and not record.value else record.value
        named = [header for header in record.headers if header.key not in self._header_names] + self._headers
        time_ms = record.timestamp_ms if options.time_from is None else self._timestamp_ms(record)
        if options.timestamp is not None:
            time_ms = options.timestamp
        if self._encode_key is not None and key is not None:
            key = self._encoded(self._encode_key, key, record, named, "the key of record")
        if self._encode_value is not None and value is not None:
            value = self._encoded(self._encode_value, value, record, named, "record")
        try:
            return self._producer.send(
                options.topic,
                value,
                key=key,
                partition=self._partition_of(record, key),
                headers=named,
                timestamp_ms=time_ms,
            )
        except BufferFull:
            return None

    def _partition_of(self, record: InputRecord, key: bytes | None) -> int | None:
        """Exported records without a key stay together, which keeps their order. Returns None to let the producer choose.

        A key always decides, because an export does not show its topic's partition count or partitioner. The exported partition could
        differ from the one that the key's later records get.
        """
        chosen: int | None = self._options.partition
        if chosen is not None or key is not None or record.partition is None:
            return chosen
        assert self._partition_count is not None
        return record.partition % self._partition_count

    def _timestamp_ms(self, record: InputRecord) -> int | None:
        if not (text := (field_of(record, self._options.time_from) or b"").decode()):
            return None
        with suppress(ValueError):
            if text.isdecimal():
                return int(text)
            parsed = datetime.fromisoformat(text)
            if (elapsed := parsed.replace(tzinfo=parsed.tzinfo or UTC) - datetime.fromtimestamp(0, UTC)).days >= 0:
                return elapsed // timedelta(milliseconds=1)
        what = f"record {self._count + 1:,}: {text[:60]!r} is not an ISO 8601 time or a number of milliseconds since 1970"
        raise CommandFailed(what, code=ExitCode.WRONG_USAGE)

    def _encoded(self, encode: Encoder, data: bytes, record: InputRecord, headers: list[Header], what: str) -> bytes | None:
        try:
            return encode(data, record, headers)
        except OdradekError as error:
            raise CommandFailed(f"{what} {self._count + 1:,} does not fit the schema: {error}", code=ExitCode.WRONG_USAGE) from error

    def _left(self, under_way: Iterable[Delivery]) -> list[Delivery]:
        """Return the pending deliveries, and record the first error among the completed ones."""
        left: list[Delivery] = []
        for one in under_way:
            if not one.is_done:
                left.append(one)
            elif self._error is None:
                self._error = one.error
        return left

    def _told(self) -> None:
        now_s = self._now_s()
        elapsed_s = now_s - self._began_s
        if elapsed_s > PROGRESS_AFTER_S and now_s >= self._tells_from_s:
            # Limit the updates, because querying the position of the reader thread's file is slow.
            self._tells_from_s = now_s + PROGRESS_EVERY_S
            self._line.show(f"{self._count:,} records, {self._count / elapsed_s:,.0f} a second{self._source.left_text(now_s)}")

    # Reader thread

    def _line_blocks(self) -> Iterator[tuple[str, LineBlock]]:
        for name in self._options.files:
            with closing(self._opened(name)) as file:
                # Blank lines are not records.
                for lines in line_blocks(file, _title(name), is_blank_kept=False, is_text=self._options.format != RAW_LINES):
                    yield name, lines

    def _records(self) -> Iterator[InputRecord]:
        options = self._options
        csv = CsvOptions(options.header_line, options.infer_types, options.decimal, options.date_order)
        suggests_types = not (options.infer_types or options.values or self._encode_value)
        for name in options.files:
            with closing(self._opened(name)) as file:
                format_ = options.format or format_of(name)
                records = records_in(file, _title(name), format_, self._delimiter, csv=csv, array_path=options.records_from, on_note=_note)
                for record in islice(records, SUGGESTION_ROWS_MAX):
                    if suggests_types and record.is_row and _suggest_types(record):
                        suggests_types = False
                    yield record
                yield from records

    def _opened(self, name: str) -> BinaryIO:
        if name == STANDARD_INPUT:
            if sys.stdin.isatty():
                print("type one record per line; Ctrl-D to finish", file=sys.stderr)
            file = _standard_input()
        else:
            try:
                file = io.FileIO(name)
            except OSError as error:
                raise CommandFailed(f"cannot read {name}: {(error.strerror or str(error)).lower()}", code=ExitCode.WRONG_USAGE) from error
        self._source.begin(file, self._now_s())
        return file


def _weight(record: InputRecord) -> int:
    return 1 + len(record.value or b"") * RECORDS_AHEAD // BYTES_AHEAD


def _note(text: str) -> None:
    print(f"note: {text}", file=sys.stderr)


def _suggest_types(row: InputRecord) -> bool:
    from odradek.toolkit.files.csv_types import numeric_columns

    if titles := numeric_columns(row.fields):
        _note(f"the numbers in {', '.join(map(repr, titles[:5]))} are written as text; use --infer-types, or --values text to keep that")
    return bool(titles)


def _standard_input() -> BinaryIO:
    """Open stdin unbuffered. A thread that is blocked in a buffered read could not be abandoned at exit."""
    try:
        return io.FileIO(sys.stdin.fileno(), closefd=False)
    except OSError, ValueError:
        return sys.stdin.buffer


def _title(name: str) -> str:
    return "standard input" if name == STANDARD_INPUT else name
