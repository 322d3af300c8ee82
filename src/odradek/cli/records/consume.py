"""`odradek consume TOPIC`: prints records, like `kcat -C` and kafka-console-consumer."""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import InvalidInput
from odradek.base.identifiers import TopicPartition
from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, settings_for
from odradek.cli.common.cluster_registry import add_registry_argument
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.common.rewind import rewind
from odradek.cli.common.where_argument import where_condition
from odradek.cli.output.binary_stdout import write_stdout
from odradek.cli.output.colours import AUTO, CHOICES
from odradek.cli.output.status_line import PlainLines, StatusLine, status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records import BINARY_PRIMITIVES
from odradek.cli.records.consume_range import ConsumeRange
from odradek.cli.records.record_output import OUTPUTS, VALUE
from odradek.cli.records.record_printing import BY_SCHEMA, DECODINGS, RecordPrinting
from odradek.cli.records.record_rate import RecordRate
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.toolkit.selection.position import END
from odradek.toolkit.selection.record_filter import Predicate
from odradek.toolkit.selection.text_search import contains, grep

POLL_TIMEOUT_S: Final = 0.2
RECORDS_PER_POLL: Final = 5_000
# After Ctrl-C, committing and leaving the group may take this long.
CLOSE_AFTER_INTERRUPT_S: Final = 5
# Per partition. Fewer, larger responses cost less CPU.
FETCH_BYTES: Final = 4 << 20
_LAST: Final = re.compile(r"-[0-9]+")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s TOPIC... [-10] [options]"
    parser.add_argument("topics", nargs="+", metavar="TOPIC")
    which = parser.add_argument_group("which records")
    which.add_argument("--from", dest="begin", type=offset_argument, metavar="WHEN", help="default: beginning; end, -10, an offset, 2h")
    which.add_argument("--until", type=offset_argument, metavar="WHEN", help="the same; default: keep running")
    which.add_argument("-e", "--exit", dest="until", action="store_const", const=END, help="stop at the current end of the topic")
    which.add_argument("-F", "--follow", action="store_true", help="keep running, and show the rate and the lag")
    which.add_argument("-n", "--count", type=int, metavar="N", help="stop after N records")
    which.add_argument("-p", "--partition", type=int, action="append", metavar="N", help="only this partition; can be repeated")
    which.add_argument("-g", "--group", metavar="ID", help="join this consumer group and commit offsets")
    which.add_argument("--share", metavar="ID", help="join this share group and accept each printed record")
    which.add_argument("--contains", type=contains, metavar="TEXT", help="in the key, the value or a header, ignoring case")
    which.add_argument("--grep", type=_pattern, metavar="PATTERN", help="only values that match this regular expression")
    which.add_argument("--where", type=_condition, metavar="CONDITION", help="such as 'value.amount > 100 and key != \"test\"'")
    which.add_argument("--skip-errors", action="store_true", help="skip records that --where cannot evaluate")
    parser.add_argument("-o", "--output", choices=OUTPUTS, default=VALUE, help="json, yaml: all fields; kcat: its -J; raw: no newlines")
    parser.add_argument("-f", "--format", metavar="FORMAT", help="kcat's tokens: %%t %%p %%o %%k %%s %%h %%T and \\n")
    add_registry_argument(parser, "decodes values with a schema")
    parser.add_argument(
        "--decode", choices=DECODINGS, default=BY_SCHEMA, metavar="HOW", help="schema (default), msgpack, or none for raw bytes"
    )
    parser.add_argument("--values", choices=BINARY_PRIMITIVES, metavar="FORM", help="decode a Java serde such as long or double")
    parser.add_argument("--keys", choices=BINARY_PRIMITIVES, metavar="FORM", help="the same for keys")
    parser.add_argument(
        "--color", choices=CHOICES, default=AUTO, metavar="MODE", help="always, never, or auto: on a terminal without NO_COLOR"
    )
    add_bootstrap_arguments(parser)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a Kafka consumer setting")


def run(options: argparse.Namespace) -> int:
    # Support `consume orders -10`, as in `tail`. argparse treats a negative number as a positional argument.
    if len(options.topics) > 1 and _LAST.fullmatch(options.topics[-1]):
        options.begin = offset_argument(options.topics.pop())
    if options.group is not None and options.partition:
        raise CommandFailed("-g and -p cannot be combined, because the group assigns the partitions", code=ExitCode.WRONG_USAGE)
    if options.follow and options.until is not None:
        raise CommandFailed("--follow cannot be combined with --until or -e", code=ExitCode.WRONG_USAGE)
    consume = _consume
    if options.share is not None:
        from odradek.cli.records.consume_share import check_options, consume_share

        check_options(options)
        consume = consume_share
    print_zone_notes(options.begin, options.until)
    keep_freed_memory()
    try:
        return asyncio.run(consume(options))
    except BrokenPipeError:
        # The reader has closed the pipe. The flush at exit must not fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return ExitCode.DONE


def _condition(text: str) -> Predicate:
    try:
        return where_condition(text)
    except InvalidInput as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _pattern(text: str) -> Predicate:
    """The argparse type for a regular expression."""
    try:
        return grep(re.compile(text))
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid regular expression: {error}") from error


async def _consume(options: argparse.Namespace) -> int:
    line = status_line()
    printing = RecordPrinting(options, line)
    # If an exception leaves this block, such as a failed write, the consumer does not commit the records of its last poll.
    async with asyncio.timeout(None) as deadline, Consumer(options.bootstrap, _settings(options)) as consumer:
        try:
            await _print_records(consumer, options, printing, line)
        except asyncio.CancelledError:
            deadline.reschedule(asyncio.get_running_loop().time() + CLOSE_AFTER_INTERRUPT_S)
            raise
    line.clear()
    if (note := printing.note()) is not None:
        print(f"note: {note}", file=sys.stderr)
    return ExitCode.DONE


async def _partition_count(consumer: Consumer, topic: str) -> int:
    try:
        return await consumer.partition_count(topic)
    except BrokerError as error:
        if error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            with suppress(BrokerError):
                await consumer.partition_count(topic.upper())
                help_line = f"did you mean {topic.upper()}? SQL names the topic of a view or a table in upper case"
                raise CommandFailed(str(error), help_line=help_line) from error
        raise


async def _print_records(consumer: Consumer, options: argparse.Namespace, printing: RecordPrinting, line: StatusLine | PlainLines) -> None:
    wanted = ConsumeRange(consumer, options.begin, options.until, is_in_group=options.group is not None)
    if options.group is not None:
        await consumer.subscribe(options.topics, on_assigned=wanted.on_assigned)
    else:
        await wanted.assign(
            [
                TopicPartition(topic, index)
                for topic in options.topics
                for index in (options.partition or range(await _partition_count(consumer, topic)))
            ]
        )
    is_watched = options.until is None and not options.follow and sys.stdout.isatty() and sys.stderr.isatty()
    left = options.count
    rate = RecordRate(time.monotonic())
    while (left is None or left > 0) and not wanted.is_finished():
        if printing.is_plain and not wanted.is_skipping:
            count = await _write_values(consumer, line)
        else:
            records, beyond = wanted.split(await consumer.get_many(RECORDS_PER_POLL, timeout_s=POLL_TIMEOUT_S))
            count, (printed, rest) = len(records), await _write_records(records, printing, left, line)
            # Only after the write: if it fails, the consumer has to return to the first record of the poll, and a seek would prevent that.
            consumer.pause(rewind(consumer, beyond))
            rewind(consumer, rest)
            left = left if left is None else left - printed
        if options.follow:
            rate.add(count, time.monotonic())
            line.show(rate.text(sum(consumer.lag().values())))
        elif not count and is_watched:
            is_watched = False
            print("waiting for new records; press Ctrl-C to stop", file=sys.stderr)


async def _write_values(consumer: Consumer, line: StatusLine | PlainLines) -> int:
    """Print all buffered values, one per line, and return their number."""
    count, pieces = await consumer.get_lines(timeout_s=POLL_TIMEOUT_S)
    if pieces:
        line.clear()
        for piece in pieces:
            write_stdout(piece)
        sys.stdout.buffer.flush()
    return count


async def _write_records(
    records: Sequence[ConsumerRecord], printing: RecordPrinting, left: int | None, line: StatusLine | PlainLines
) -> tuple[int, Sequence[ConsumerRecord]]:
    """Print up to `left` of the records that pass the filters. Return how many were printed, and the records after the last one."""
    if not records:
        return 0, ()
    text = partial(printing.text, records, left)
    printed, count, rest = await asyncio.to_thread(text) if printing.waits else text()
    line.clear()
    write_stdout(printed)
    sys.stdout.buffer.flush()
    return count, rest


def _settings(options: argparse.Namespace) -> dict[str, object]:
    return {
        "auto.offset.reset": "earliest",
        "isolation.level": "read_committed",
        "allow.auto.create.topics": False,
        "max.partition.fetch.bytes": FETCH_BYTES,
        # A `group.id` of the context would let a read without `-g` overwrite that group's offsets.
        **settings_for(CONSUMER_SETTINGS.keys() - {"group.id"}, options),
        **({"group.id": options.group} if options.group else {}),
        **parse_assignments(options.set, option="--set"),
    }
