"""Copies the lines of a text file to a topic, or records to a text file, with the settings of Kafka's FileStream connectors.

File positions are counted in bytes, unlike in Kafka, whose positions are wrong for non-ASCII files. An unterminated last line is held back
until its line break is written. Without a file, the connectors use standard input and output.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import stat
import sys
from codecs import BOM_UTF8
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from io import FileIO
from select import select
from typing import Any, Final, final

from odradek.connect.connectors.file_positions import FilePositions, append, can_have_positions, missing_permission
from odradek.connect.connectors.log_files.generations import CHUNK_BYTES
from odradek.connect.connectors.log_files.lines import LINE_BYTES_MAX, Line
from odradek.connect.connectors.log_files.log_set import FILENAME, LogSet
from odradek.connect.converters.json_text import with_decimals, with_marked_digits
from odradek.connect.data.errors import DataError
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.plugin.connector import SinkConnector, SourceConnector, SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError, ToleranceExceeded
from odradek.connect.plugin.positions import LARGE_POLL_RECORDS, IfLost, Slot, TargetPosition, TargetPositions
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.change_rows import ChangeRows, DecodingSettings

log = logging.getLogger("odradek.connect")

PACKAGE: Final = "org.apache.kafka.connect.file."
_PAUSE_S: Final = 0.5
_POSITION: Final = "position"


@final
@dataclass(frozen=True, kw_only=True)
class FileSourceSettings:
    file: str | None = setting("A file, or a pattern with `*`, `?`, `[...]` or `**`. The default is the standard input.", default=None)
    topic: str = setting("The topic to publish data to")
    file_encoding: str = setting("The encoding of the text, such as windows-1252 or shift_jis, but not UTF-16.", default="utf-8")
    file_encoding_errors: str = setting(
        "Whether a line with invalid bytes is a bad record, to which errors.tolerance applies, or gets U+FFFD in their place.",
        default="fail", one_of=("fail", "replace"),
    )  # fmt: skip
    batch_size: int = setting("The maximum number of records per poll.", default=2_000, minimum=1)
    filename_as_key: bool = setting("Use the log's path as the record key, which keeps its lines in one partition.", default=False)
    follow_symlinks: bool = setting("Read the symbolic links that a pattern matches.", default=False)
    rotate_wait_ms: int = setting("How long a rotated file must be unchanged before the next file is read.", default=5_000, minimum=0)
    rotated_directory: str | None = setting("logrotate's `olddir`: absolute, or relative to the log's directory.", default=None)


@final
class FileSource(SourceConnector[FileSourceSettings]):
    """Produces a record for each line of one or more files, and follows them through appends and log rotation."""

    aliases = (f"{PACKAGE}FileStreamSourceConnector",)
    supports_exactly_once = True
    _logs: LogSet | None = None

    @classmethod
    async def validate(cls, settings: FileSourceSettings) -> Mapping[str, str]:
        """Lines are split before they are decoded."""
        try:
            is_usable = "a\r\n".encode(settings.file_encoding).endswith(b"a\r\n")
        except LookupError:
            return {"file.encoding": f"file.encoding={settings.file_encoding} is not the name of a text encoding"}
        return (
            {} if is_usable else {"file.encoding": f"the line breaks of {settings.file_encoding} are not ASCII: convert the file to UTF-8"}
        )

    @classmethod
    def validate_offset(cls, partition: Mapping[str, Any], offset: Mapping[str, Any] | None) -> str | None:
        if offset is None:
            return None
        if FILENAME not in partition:
            return f"Partition objects should contain the key '{FILENAME}'"
        if not isinstance(offset.get("modified_us", 0), int):
            return "The value for the 'modified_us' key in the offset is expected to be a Long value"
        position = offset.get(_POSITION)
        if not isinstance(position, int) or isinstance(position, bool):
            return f"The value for the '{_POSITION}' key in the offset is expected to be a Long value"
        return f"The value for the '{_POSITION}' key in the offset should be a non-negative value" if position < 0 else None

    async def open(self) -> None:
        self._backlog: deque[Line] = deque()
        self._partition: SourcePartition = {FILENAME: ""}
        self._is_first_poll = True
        self._standard_input = _StandardInput()
        if self.settings.file is not None:
            self._logs = LogSet(
                self.settings.file,
                self.context,
                rotated_directory=self.settings.rotated_directory,
                wait_s=self.settings.rotate_wait_ms / 1_000,
                follow_symlinks=self.settings.follow_symlinks,
            )
            await self._logs.open()

    async def poll(self) -> Sequence[ConnectRecord]:
        if not self._backlog:
            self._backlog.extend(await self._read())
        records = self._take_records()
        # Without a stored offset, a restart could not tell that the file has been rotated since.
        self.requests_offset_flush, self._is_first_poll = self._is_first_poll, False
        if not records:
            await asyncio.sleep(_PAUSE_S)
        return records

    def _take_records(self) -> list[ConnectRecord]:
        """The lines before a bad one are returned first."""
        settings = self.settings
        errors = "replace" if settings.file_encoding_errors.lower() == "replace" else "strict"
        records: list[ConnectRecord] = []
        while self._backlog and len(records) < settings.batch_size:
            data, offset = self._backlog[0]
            try:
                records.append(self._record(data.removesuffix(b"\r").decode(settings.file_encoding, errors), offset))
            except UnicodeError:
                if records:
                    break
                self._skip_or_fail(offset)
            self._backlog.popleft()
        return records

    def _skip_or_fail(self, offset: SourceOffset) -> None:
        name = self._partition[FILENAME] or "the standard input"
        problem = f"the line of {name} that ends at byte {offset[_POSITION]} is not valid {self.settings.file_encoding}"
        advice = "Set file.encoding to the file's encoding, or file.encoding.errors=replace for stray bytes"
        if self.context.config.get("errors.tolerance", "").strip().lower() != "all":
            raise ToleranceExceeded(DataError(problem), advice)
        count_loss(Loss.UNDECODABLE)
        log.warning("a line was skipped", extra={"connector": self.context.connector, "reason": problem, "help": advice})

    async def _read(self) -> list[Line]:
        if self._logs is None:
            return await asyncio.to_thread(self._standard_input.read)
        self._partition, lines = await self._logs.read()
        self.notice = self._logs.notice
        return lines

    def idle_offsets(self) -> Sequence[tuple[SourcePartition, SourceOffset]]:
        return () if self._logs is None else self._logs.take_idle_offsets()

    def _record(self, text: str, offset: SourceOffset) -> ConnectRecord:
        has_key = self.settings.filename_as_key
        return ConnectRecord(
            self.settings.topic,
            text,
            value_schema=STRING,
            key=self._partition[FILENAME] if has_key else None,
            key_schema=STRING if has_key else None,
            source_partition=self._partition,
            source_offset=offset,
        )

    async def close(self) -> None:
        if self._logs is not None:
            await asyncio.to_thread(self._logs.close)


@final
class _StandardInput:
    def __init__(self) -> None:
        self._rest = b""
        self._position = 0

    def read(self) -> list[Line]:
        """The available complete lines."""
        lines: list[Line] = []
        descriptor = sys.stdin.fileno()
        while not lines and select([descriptor], [], [], _PAUSE_S)[0] and (data := os.read(descriptor, CHUNK_BYTES)):
            *texts, self._rest = (self._rest + data).split(b"\n")
            if len(self._rest) > LINE_BYTES_MAX:
                raise ConnectError(f"a line of the input is longer than {LINE_BYTES_MAX} bytes")
            for text in texts:
                value = text if self._position else text.removeprefix(BOM_UTF8)
                self._position += len(text) + 1
                lines.append((value, {_POSITION: self._position}))
        return lines


@final
@dataclass(frozen=True, kw_only=True)
class FileSinkSettings(DecodingSettings):
    file: str | None = setting("Destination filename. If not specified, the standard output will be used", default=None)
    positions_enabled: bool = setting(
        "Store the offsets in the folder .odradek next to a regular file, so that a crash or a power loss repeats no line.", default=True
    )


@final
class FileSink(SinkConnector[FileSinkSettings]):
    """Writes one line per record: strings and bytes unchanged, and other values as JSON."""

    aliases = (f"{PACKAGE}FileStreamSinkConnector",)
    _output: FileIO | None = None
    _journal: FilePositions | None = None

    @classmethod
    async def check_target(cls, settings: FileSinkSettings, config: Mapping[str, str]) -> Mapping[str, str]:
        problem = None if (file := _file_with_positions(settings)) is None else missing_permission(file)
        return {} if problem is None else {"positions.enabled": problem}

    async def open(self) -> None:
        self._rows = ChangeRows(is_enabled=self.settings.decode_debezium_types)
        file = self.settings.file
        try:
            self._output = FileIO(sys.stdout.fileno(), "w", closefd=False) if file is None else FileIO(file, "a")
        except OSError as error:
            raise ConnectError(f"{file} cannot be written: {error.strerror}") from error
        if _file_with_positions(self.settings) is not None:
            self.positions = TargetPositions(self._read_positions, if_lost=IfLost.CONTINUE, poll_records_max=LARGE_POLL_RECORDS)

    def _opened_journal(self) -> FilePositions:
        assert self._output is not None, "it was opened"
        if self._journal is None:
            self._journal = FilePositions(self.settings.file or "")
            # The journal follows rotations, and a second descriptor would keep a deleted file on the disk.
            self._output.close()
        return self._journal

    async def _read_positions(self, slots: Collection[Slot]) -> Mapping[Slot, TargetPosition]:
        """Raises PositionLost."""
        assert self.positions is not None, "it has this method"
        found = self._opened_journal().read(slots)
        for partition, run in self.positions.runs.items():
            if self._opened_journal().has_lost(run):
                raise self.positions.lost(f"{self.settings.file} had the records of {partition}, but it was restored or truncated")
        return found

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        assert self._output is not None, "it was opened"
        lines = []
        for record in records:
            try:
                lines.append(_line(self._rows.value(record)))
            except UnicodeEncodeError:
                await self.context.report(record, DataError("a string has an unpaired surrogate, which UTF-8 cannot encode"))
        if self.positions is not None and lines and (moves := self.positions.moves(records)):
            journal = self._opened_journal()
            journal.write(b"".join(lines), moves)
            self.positions.on_stored(moves)
            for move in moves:
                self.positions.mark(move.slot.partition, journal.id)
        else:
            append(self._output, b"".join(lines))

    async def flush(self) -> None:
        assert self._output is not None, "it was opened"
        if self._journal is not None:
            await self._read_positions(())
            self._journal.sync()
        # Pipes and devices, such as /dev/stdout, cannot be synced.
        elif self.settings.file is not None and stat.S_ISREG(os.fstat(self._output.fileno()).st_mode):
            await asyncio.to_thread(os.fsync, self._output.fileno())

    async def close(self) -> None:
        if self._journal is not None:
            self._journal.close()
        if self._output is not None:
            self._output.close()


def check_writable(file: str) -> None:
    """Raise the ConnectError that a sink's start would, as far as that is known without creating the file."""
    directory = os.path.dirname(os.path.abspath(file))
    if not os.path.isdir(directory):
        raise ConnectError(f"{file} cannot be written, because the directory {directory} does not exist. Create it first")
    if os.path.isdir(file):
        raise ConnectError(f"{file} cannot be written, because it is a directory")
    if not os.access(file if os.path.exists(file) else directory, os.W_OK):
        raise ConnectError(f"{file} cannot be written, because the worker's user has no permission")


def _file_with_positions(settings: FileSinkSettings) -> str | None:
    return settings.file if settings.file is not None and settings.positions_enabled and can_have_positions(settings.file) else None


def _line(value: object) -> bytes:
    if isinstance(value, str):
        return value.encode() + b"\n"
    if isinstance(value, bytes):
        return value + b"\n"
    return with_decimals(json.dumps(with_marked_digits(value), ensure_ascii=False, default=str)).encode() + b"\n"
