"""`odradek log dump`: prints the files of a partition or log directory, written by either Kafka or Odradek.

For a directory, the command prints its segments as one log. The file name determines the format: a segment (`.log`), an index, a producer
snapshot, a metadata snapshot (`.checkpoint`) or a text file. Of a `.truncated` file, it prints the intact batches.

Every checksum and count is verified. At the first error, the dump prints the valid entries before it and a one-line message, and exits with
1. A file that a node is still writing may end in a partial batch, which is reported the same way.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Final

from odradek.base.errors import OdradekError
from odradek.base.path_checks import is_directory
from odradek.base.quick_dataclass import dataclass
from odradek.cli.log.directory import segments_in
from odradek.cli.output.report import add_output_argument
from odradek.cli.output.table import block_lines, cell, fitting_columns, not_shown, terminal_width
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.log_dump.record_decoding import Fields, LogKind
from odradek.log_dump.segment import salvaged_batches, segment_batches
from odradek.log_dump.small_files import READER_BY_NAME, READER_BY_SUFFIX
from odradek.storage.files.truncated_file import TRUNCATED_SUFFIX

# Column widths come from this many leading entries, so that a file of any size can be streamed.
_ALIGNED_ENTRIES: Final = 200
_SEGMENT_SUFFIXES: Final = (".log", ".checkpoint", TRUNCATED_SUFFIX)
# Suffixes of a segment or index that is waiting to be deleted or swapped in.
_PASSING_SUFFIXES: Final = (".deleted", ".cleaned", ".swap", ".part")


# The columns that a narrow terminal drops, in order.
_DISPENSABLE: Final = (
    *(
        "crc",
        "magic",
        "leader_epoch",
        "last_sequence",
        "first_sequence",
        "producer_epoch",
        "size_bytes",
        "codec",
        "position",
        "producer_id",
    ),
)


@dataclass(frozen=True, slots=True)
class DumpedEntry:
    """One entry of a file, and the records in it if it is a batch."""

    fields: Fields
    records: list[Fields]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", metavar="FILE", nargs="+", type=Path, help="files of a partition or log directory; a directory means all its segments"
    )
    parser.add_argument(
        "--records",
        "--print-records",
        "--deep",
        action="store_true",
        help="also print the records in each batch; always on for metadata logs and snapshots",
    )
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    paths = _files_of(options.files)
    for number, path in enumerate(paths):
        if options.output == "table" and len(paths) > 1:
            print(f"{'' if number == 0 else chr(10)}{path}")
        try:
            entries = _entries(path, has_records=options.records)
            if options.output == "json":
                _print_json(path, entries)
            else:
                _print_table(entries)
        except BrokenPipeError:
            # The error is from stdout, not from the file.
            raise
        except FileNotFoundError:
            raise CommandFailed(f"{path} does not exist") from None
        except OSError as error:
            raise CommandFailed(f"{path} cannot be read", why=error.strerror) from error
        except OdradekError as error:
            raise CommandFailed(f"{path} is damaged", why=str(error)) from error
    return ExitCode.DONE


def _files_of(named: Iterable[Path]) -> list[Path]:
    """Expand each directory to its segments, and report the skipped files on stderr."""
    paths: list[Path] = []
    for path in named:
        if not is_directory(path):
            paths.append(path)
            continue
        try:
            segments, others = segments_in(path)
        except OSError as error:
            raise CommandFailed(f"{path} cannot be read", why=error.strerror) from error
        paths += segments
        if others:
            print(f"skipped in {path}: {others}", file=sys.stderr)
    return paths


def _entries(path: Path, *, has_records: bool) -> Iterator[DumpedEntry]:
    name = path.name
    for suffix in _PASSING_SUFFIXES:
        name = name.removesuffix(suffix)
    reader = READER_BY_NAME.get(name) or READER_BY_SUFFIX.get(Path(name).suffix)
    if reader is not None:
        return (DumpedEntry(fields, []) for fields in reader(path))
    if name.endswith(_SEGMENT_SUFFIXES):
        is_snapshot = name.endswith(".checkpoint")
        kind = LogKind.METADATA if is_snapshot else LogKind.of_topic(path.resolve().parent.name.rpartition("-")[0])
        with_records = has_records or kind is LogKind.METADATA
        batches_of = salvaged_batches if name.endswith(TRUNCATED_SUFFIX) else segment_batches
        return (DumpedEntry(*batch) for batch in batches_of(path, kind, has_records=with_records))
    known = ", ".join([*_SEGMENT_SUFFIXES, *READER_BY_SUFFIX, *READER_BY_NAME])
    raise CommandFailed(f"{path} is not a recognized log file name", help_line=f"recognized names: {known}")


def _print_json(path: Path, entries: Iterable[DumpedEntry]) -> None:
    for entry in entries:
        document: Fields = {"file": str(path)} | entry.fields
        if entry.records:
            document["contents"] = entry.records
        print(json.dumps(document))


def _print_table(entries: Iterator[DumpedEntry]) -> None:
    first: list[DumpedEntry] = []
    try:
        first.extend(islice(entries, _ALIGNED_ENTRIES))
        failure: OdradekError | None = None
    except OdradekError as error:
        failure = error
    # `extend` keeps the entries read before a failure, so they are printed before it is raised.
    _print_rows(first, entries if failure is None else iter(()))
    if failure is not None:
        raise failure


def _print_rows(first: list[DumpedEntry], rest: Iterator[DumpedEntry]) -> None:
    if not first:
        print("empty")
        return
    names, fields = _column_names(first), [entry.fields for entry in first]
    columns, left_out = fitting_columns(names, fields, dispensable=_DISPENSABLE, width=terminal_width())
    if columns is not None:
        print("\n".join(columns.headings()))
    for entry in chain(first, rest):
        print(columns.line(entry.fields) if columns is not None else "\n".join([*block_lines(names, [entry.fields]), ""]))
        for record in entry.records:
            print(f"  {_record_line(record)}")
    if left_out:
        print(not_shown(left_out))


def _column_names(entries: list[DumpedEntry]) -> list[str]:
    """Return the columns that have a value. The producer columns, for example, are -1 in most batches."""
    names = dict.fromkeys(name for entry in entries for name in entry.fields)
    return [name for name in names if any(entry.fields.get(name) not in (-1, None, "") for entry in entries)] or list(names)


def _record_line(fields: Fields) -> str:
    plain = [str(fields["offset"]), cell(fields["timestamp"])]
    if "type" in fields:
        plain.append(str(fields["type"]))
    return "  ".join(plain + [f"{name}={cell(value)}" for name, value in fields.items() if name not in ("offset", "timestamp", "type")])
