"""`odradek consume TOPIC --share GROUP`: prints records as a member of a share group, and accepts each one after it is written."""

from __future__ import annotations

import argparse
import asyncio
import sys
from functools import partial
from typing import Final

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import settings_for
from odradek.cli.output.binary_stdout import write_stdout
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.record_printing import RecordPrinting
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.share.consumer import ShareConsumer
from odradek.client.share.record import mark_seen
from odradek.config.client.share_consumer_settings import SHARE_CONSUMER_SETTINGS

RECORDS_PER_POLL: Final = 500
NOTE_AFTER_S: Final = 2.0
CLOSE_TIMEOUT_S: Final = 5.0


def check_options(options: argparse.Namespace) -> None:
    """Raises CommandFailed for an option that does not work with a share group."""
    conflicts = (
        (options.group is not None, "-g", "a consumer belongs to one group"),
        (options.partition, "-p", "the group assigns the partitions"),
        (options.begin is not None, "--from", "the group has one start offset; see `odradek group reset-offsets`"),
        (options.until is not None, "--until or -e", "a queue has no fixed end; use -n"),
        (options.contains is not None, "--contains", "the other records would be consumed unseen"),
        (options.grep is not None or options.where is not None, "--grep or --where", "the other records would be consumed unseen"),
        (options.follow, "--follow", "it keeps running anyway; `odradek group describe` shows the lag"),
    )
    for is_given, option, reason in conflicts:
        if is_given:
            raise CommandFailed(f"--share cannot be combined with {option}, because {reason}", code=ExitCode.WRONG_USAGE)


async def consume_share(options: argparse.Namespace) -> int:
    printing = RecordPrinting(options, status_line())
    # A context's consumer settings, such as `auto.offset.reset`, are not meant for share groups.
    usable = {name for name, row in SHARE_CONSUMER_SETTINGS.items() if row.acts}
    settings = {
        **settings_for(usable, options),
        "group.id": options.share,
        **parse_assignments(options.set, option="--set"),
    }
    consumer = await ShareConsumer(options.bootstrap, settings).start()
    try:
        await consumer.subscribe(options.topics)
        await _print_records(consumer, printing, options.count)
        await consumer.commit()
    finally:
        await consumer.close(timeout_s=CLOSE_TIMEOUT_S)
    return ExitCode.DONE


async def _print_records(consumer: ShareConsumer, printing: RecordPrinting, left: int | None) -> None:
    is_note_due = sys.stderr.isatty()
    while left is None or left > 0:
        records = await consumer.poll(min(left or RECORDS_PER_POLL, RECORDS_PER_POLL), timeout_s=NOTE_AFTER_S if is_note_due else None)
        if is_note_due and not records:
            print("waiting for records", file=sys.stderr)
        is_note_due = False
        # If the output fails or is interrupted, no application has seen these records.
        mark_seen(records, is_seen=False)
        plain = [ConsumerRecord(it.topic, it.partition, it.offset, it.timestamp_ms, it.key, it.value, it.headers) for it in records]
        text = partial(printing.text, plain, None)
        write_stdout((await asyncio.to_thread(text) if printing.waits else text())[0])
        sys.stdout.buffer.flush()
        for record in records:
            consumer.acknowledge(record)
        left = left if left is None else left - len(records)
