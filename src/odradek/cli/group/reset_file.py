"""Reads and writes an offset reset plan: CSV lines of `topic,partition,offset` or `group,topic,partition,offset`, as in Kafka's tools.

The parser also accepts what spreadsheets save: a byte-order mark, semicolons or tabs, a header row, blank rows and quotes. A plan
moves committed offsets, so the parser never guesses. It rejects ambiguous input with the line, the value and a suggested fix.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.base.utf8 import NotUtf8, decoded_text
from odradek.cli.problems import CommandFailed, ExitCode

# A plan lists each partition at most once per group, so a larger file is not a plan.
PLAN_BYTES_MAX: Final = 256 << 20

OffsetsByGroup = Mapping[str, Mapping[TopicPartition, int]]

_COLUMNS: Final = ("group", "topic", "partition", "offset")
# The name of the target offset column in Kafka's output and in ours.
_OTHER_HEADINGS: Final = {"new_offset": "offset"}
# Topic names cannot contain these characters, so a file parses with at most one of them.
_DELIMITERS: Final = ",;\t"
_TOPIC_NAME: Final = re.compile(r"[A-Za-z0-9._-]+")
# Programs that use floating-point numbers write whole numbers with a trailing `.0`.
_WHOLE_NUMBER: Final = re.compile(r"(\d+)(?:\.0)?", re.ASCII)


def read_plan(path: Path, groups: Sequence[str]) -> OffsetsByGroup:
    """Return the offsets by group. Lines without a group apply to the only selected group.

    Raises:
        CommandFailed: the file is unreadable, a line is malformed, or a line names no group although several are selected.
    """
    try:
        if path.stat().st_size > PLAN_BYTES_MAX:
            raise CommandFailed(f"{path} is larger than {PLAN_BYTES_MAX} bytes", code=ExitCode.WRONG_USAGE)
        text = decoded_text(path.read_bytes())
    except OSError as error:
        raise CommandFailed(f"{path} cannot be read", why=error.strerror) from error
    except NotUtf8 as error:
        raise _wrong(path, error.line, "is not UTF-8 text", 'save the file as "CSV UTF-8"') from error
    failures: list[CommandFailed] = []
    # Try the most frequent delimiter first. It is the likeliest, so its error is the one reported.
    for delimiter in sorted(_DELIMITERS, key=text.count, reverse=True):
        try:
            return _plan(path, _rows(text, delimiter), groups)
        except CommandFailed as failure:
            failures.append(failure)
        except csv.Error as error:
            failures.append(CommandFailed(f"{path} is not valid CSV", why=str(error)))
    raise failures[0]


def plan_line(group: str, partition: TopicPartition, offset: int) -> str:
    """Format one line of a multi-group plan, without a line ending."""
    # Group names may need CSV quoting. Topic names never do.
    name = f'"{group.replace(chr(34), chr(34) * 2)}"' if any(character in group for character in ',"\n\r') else group
    return f"{name},{partition.topic},{partition.partition},{offset}"


def _rows(text: str, delimiter: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the non-empty rows with their line numbers, dropping trailing empty cells."""
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter)
    for row in reader:
        cells = [cell.strip() for cell in row]
        while cells and not cells[-1]:
            cells.pop()
        # Excel declares the delimiter in a first line such as `sep=;`.
        if cells and not (reader.line_num == 1 and cells[0].startswith("sep=")):
            yield reader.line_num, cells


def _plan(path: Path, rows: Iterator[tuple[int, list[str]]], groups: Sequence[str]) -> OffsetsByGroup:
    plan: dict[str, dict[TopicPartition, int]] = {}
    line_of: dict[tuple[str, TopicPartition], int] = {}
    positions: Sequence[int] | None = None
    for index, (line, cells) in enumerate(rows):
        if index == 0 and not any(character.isdigit() for cell in cells[1:] for character in cell):
            positions = _heading_positions(path, line, cells)
            continue
        group, partition, offset = _entry(path, line, _picked(cells, positions), groups)
        before = plan.setdefault(group, {}).setdefault(partition, offset)
        first_line = line_of.setdefault((group, partition), line)
        if before != offset:
            what = f"sets {partition} to {offset}, and line {first_line} to {before}"
            raise _wrong(path, line, what, "remove one of the two lines")
    return plan


def _heading_positions(path: Path, line: int, cells: Sequence[str]) -> list[int]:
    """Return the positions of the plan's columns. Other columns, as in a saved table, are ignored."""
    names = [cell.lower().replace("-", "_").replace(" ", "_") for cell in cells]
    names = [_OTHER_HEADINGS.get(name, name) for name in names]
    if any(names.count(column) != 1 for column in _COLUMNS[1:]) or names.count("group") > 1:
        what = f"has neither an offset nor column headings: {','.join(cells)!r}"
        raise _wrong(path, line, what, "name the columns group, topic, partition and offset, or remove the line")
    return [names.index(column) for column in _COLUMNS if column in names]


def _picked(cells: list[str], positions: Sequence[int] | None) -> list[str]:
    return cells if positions is None else [cells[position] if position < len(cells) else "" for position in positions]


def _entry(path: Path, line: int, cells: list[str], groups: Sequence[str]) -> tuple[str, TopicPartition, int]:
    whole = [groups[0], *cells] if len(cells) == 3 and len(groups) == 1 else cells
    if len(whole) != 4 or not all(whole) or not _TOPIC_NAME.fullmatch(whole[1]):
        expected = "topic,partition,offset" if len(groups) == 1 else "group,topic,partition,offset"
        raise _wrong(path, line, f"is not {expected}: {','.join(cells)!r}")
    group, topic, partition, offset = whole
    return group, TopicPartition(topic, _number(path, line, "partition", partition)), _number(path, line, "offset", offset)


def _number(path: Path, line: int, column: str, text: str) -> int:
    number = _WHOLE_NUMBER.fullmatch(text)
    if number is None:
        # In many locales 1.234 means 1234, and 1.2E+11 has lost its last digits.
        raise _wrong(path, line, f"has the {column} {text!r}", "write it with digits only; in a spreadsheet, format the column as text")
    return int(number[1])


def _wrong(path: Path, line: int, what: str, help_line: str | None = None) -> CommandFailed:
    return CommandFailed(f"{path}, line {line} {what}", help_line=help_line, code=ExitCode.WRONG_USAGE)
