"""`odradek consume TOPIC`: prints records, as kcat -C and kafka-console-consumer do, and more."""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import sys
import time
from collections.abc import Mapping
from functools import partial
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.allocator_tuning import keep_freed_memory
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, settings_for
from odradek.cli.common.cluster_registry import add_registry_argument
from odradek.cli.common.offset_argument import BEGINNING, END, offset_argument, print_zone_notes
from odradek.cli.common.offset_lookup import offsets_of
from odradek.cli.output.colours import AUTO, CHOICES
from odradek.cli.output.status_line import PlainLines, StatusLine, status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.record_filter import condition
from odradek.cli.records.record_output import OUTPUTS, VALUE
from odradek.cli.records.record_printing import BY_SCHEMA, DECODINGS, RecordPrinting
from odradek.cli.records.record_rate import RecordRate
from odradek.client.consumer.consumer import Consumer
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS

# How long nothing may come before a look at whether the end is reached.
LOOK_S: Final = 0.2
RECORDS_AT_ONCE: Final = 5_000
# Of each partition: fewer responses cost less.
FETCH_BYTES: Final = 4 << 20
_LAST: Final = re.compile(r"-[0-9]+")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s TOPIC... [-10] [options]"
    parser.add_argument("topics", nargs="+", metavar="TOPIC")
    which = parser.add_argument_group("which records")
    which.add_argument(
        "--from", dest="begin", type=offset_argument, default=BEGINNING, metavar="WHEN", help="default: beginning; end, -10, an offset, 2h"
    )
    which.add_argument("--until", type=offset_argument, metavar="WHEN", help="the same; default: go on for ever")
    which.add_argument("-e", "--exit", dest="until", action="store_const", const=END, help="end with the last record that is there")
    which.add_argument("-F", "--follow", action="store_true", help="go on for ever, and say how many come in a second")
    which.add_argument("-n", "--count", type=int, metavar="N", help="end after so many")
    which.add_argument("-p", "--partition", type=int, action="append", metavar="N", help="only this partition; can be repeated")
    which.add_argument("-g", "--group", metavar="ID", help="as a member of a group, which remembers its place")
    which.add_argument("--grep", type=_pattern, metavar="PATTERN", help="only values in which the expression is found")
    which.add_argument("--where", type=condition, metavar="CONDITION", help="such as 'value.amount > 100 and key != \"test\"'")
    parser.add_argument(
        "-o", "--output", choices=OUTPUTS, default=VALUE, help="json, yaml: all of a record; kcat: as kcat -J; raw: no line ends"
    )
    parser.add_argument("-f", "--format", metavar="FORMAT", help="as kcat has it: %%t %%p %%o %%k %%s %%h %%T and \\n")
    add_registry_argument(parser, "decodes values with a schema")
    parser.add_argument("--decode", choices=DECODINGS, default=BY_SCHEMA, help="msgpack: it is MessagePack; none: leave the bytes")
    parser.add_argument("--color", choices=CHOICES, default=AUTO, help="default: on a terminal, unless NO_COLOR is set")
    add_bootstrap_arguments(parser)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of Kafka's consumer")


def run(options: argparse.Namespace) -> int:
    # `consume orders -10`, as with `tail`: what looks like a number is no option for argparse.
    if len(options.topics) > 1 and _LAST.fullmatch(options.topics[-1]):
        options.begin = offset_argument(options.topics.pop())
    if options.group is not None and options.partition:
        raise CommandFailed("a group shares the partitions out by itself: leave -g or -p out", code=ExitCode.WRONG_USAGE)
    if options.follow and options.until is not None:
        raise CommandFailed("--follow goes on for ever, and --until and -e end it: leave one of them out", code=ExitCode.WRONG_USAGE)
    print_zone_notes(options.begin, options.until)
    keep_freed_memory()
    try:
        return asyncio.run(_consume(options))
    except BrokenPipeError:
        # Whoever read it has enough. What is still buffered must not be tried again at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return ExitCode.DONE


def _pattern(text: str) -> re.Pattern[str]:
    """The type of an option, for argparse."""
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is no regular expression: {error}") from error


async def _consume(options: argparse.Namespace) -> int:
    line = status_line()
    printing = RecordPrinting(options, line)
    is_watched = options.until is None and not options.follow and sys.stdout.isatty() and sys.stderr.isatty()
    async with Consumer(options.bootstrap, _settings(options)) as consumer:
        await _begin(consumer, options)
        ends: Mapping[TopicPartition, int] | None = None
        left = options.count
        rate = RecordRate(time.monotonic())
        while left is None or left > 0:
            if ends is None and options.until is not None and consumer.assignment:
                ends = await offsets_of(consumer, options.until)
            if printing.is_plain:
                count = await _write_values(consumer, line)
            else:
                count, printed = await _write_records(consumer, printing, left, line)
                left = left if left is None else left - printed
            if ends is not None and _has_reached(consumer, ends):
                break
            if options.follow:
                rate.add(count, time.monotonic())
                line.show(rate.text(sum(consumer.lag().values())))
            elif not count and is_watched:
                is_watched = False
                print("that is all for now; what comes is printed, and Ctrl-C ends", file=sys.stderr)
        line.clear()
        if (note := printing.note()) is not None:
            print(f"note: {note}", file=sys.stderr)
        return ExitCode.DONE


async def _write_values(consumer: Consumer, line: StatusLine | PlainLines) -> int:
    """Write the values of all that has come, a line each; how many."""
    count, pieces = await consumer.get_lines(timeout_s=LOOK_S)
    if pieces:
        line.clear()
        for piece in pieces:
            sys.stdout.buffer.write(piece)
        sys.stdout.buffer.flush()
    return count


async def _write_records(consumer: Consumer, printing: RecordPrinting, left: int | None, line: StatusLine | PlainLines) -> tuple[int, int]:
    """Write what is wanted of the next records, at most `left`; how many have come, and how many were written."""
    records = await consumer.get_many(RECORDS_AT_ONCE, timeout_s=LOOK_S)
    if not records:
        return 0, 0
    text = partial(printing.text, records, left)
    printed, count, rest = await asyncio.to_thread(text) if printing.waits else text()
    line.clear()
    sys.stdout.buffer.write(printed)
    sys.stdout.buffer.flush()
    for record in reversed(rest):
        # What was not printed is not committed: the last commit is made at the end, behind what was.
        consumer.seek(TopicPartition(record.topic, record.partition), record.offset)
    return len(records), count


def _settings(options: argparse.Namespace) -> dict[str, object]:
    return {
        "auto.offset.reset": "earliest",
        "isolation.level": "read_committed",
        "allow.auto.create.topics": False,
        "max.partition.fetch.bytes": FETCH_BYTES,
        **settings_for(CONSUMER_SETTINGS, options),
        **({"group.id": options.group} if options.group else {}),
        **parse_assignments(options.set, option="--set"),
    }


async def _begin(consumer: Consumer, options: argparse.Namespace) -> None:
    """Go to where reading begins; a group knows that by itself."""
    if options.group is not None:
        await consumer.subscribe(options.topics)
        return
    partitions = [
        TopicPartition(topic, index)
        for topic in options.topics
        for index in (options.partition or range(await consumer.partition_count(topic)))
    ]
    await consumer.assign(partitions)
    for partition, offset in (await offsets_of(consumer, options.begin)).items():
        consumer.seek(partition, offset)


def _has_reached(consumer: Consumer, ends: Mapping[TopicPartition, int]) -> bool:
    positions = consumer.positions()
    return all(positions.get(partition, end) >= end for partition, end in ends.items())
