"""The two passes of a retry or a discard. The first counts the selected records for the confirmation, and the second resolves them.

The second pass stores its progress every few seconds, and when it ends for any reason. A signal ends it after the current step.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.base.process.stop_signals import stop_signals
from odradek.cli.common.chosen_cluster import settings_for
from odradek.cli.common.cluster_command import CLIENT_ID, Report
from odradek.cli.dlq.formats import printable, records_text
from odradek.cli.dlq.topic_scan import TopicScan
from odradek.cli.output.table import JSON, json_lines
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.dead_letters.core.letter import DeadLetter, Owner
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.dead_letters.core.selection import Selection
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.toolkit.dead_letters.resolution import store_queue

STORE_INTERVAL_S: Final = 2.0
ORIGINS_MAX: Final = 100_000
_RECORD_BYTES_MAX: Final = 128 << 20


@final
@dataclass(slots=True)
class Selected:
    """The result of the first pass."""

    queue: Queue
    count: int = 0
    origins: set[TopicPartition] = field(default_factory=set)
    without_origin_count: int = 0
    being_tried_count: int = 0

    def add(self, letter: DeadLetter) -> None:
        self.count += 1
        self.being_tried_count += self.queue.is_being_tried(letter)
        if letter.origin is None:
            self.without_origin_count += 1
        elif len(self.origins) < ORIGINS_MAX:
            self.origins.add(TopicPartition(letter.origin.topic, letter.origin.partition))
        else:
            raise CommandFailed(f"the records come from more than {ORIGINS_MAX:,} partitions", help_line="select some with --origin")

    def __str__(self) -> str:
        return f"{records_text(self.count)} of {printable(str(self.queue.owner))}"


async def count_selected(scan: TopicScan, selection: Selection) -> Selected | None:
    """Return None if no open record is selected. Raises CommandFailed for an ID that is not open, and for records of several owners."""
    by_owner: dict[Owner, Selected] = {}
    missing_ids = {f"{partition}:{offsets.start}" for partition, offsets in selection.ids if len(offsets) == 1}
    async for _, found in scan.pages(selection):
        for queue, letter in found:
            if queue.owner not in by_owner:
                by_owner[queue.owner] = Selected(queue)
            by_owner[queue.owner].add(letter)
            missing_ids.discard(letter.id)
    name = scan.topic.name
    if missing_ids:
        why = "it may already have been retried or discarded"
        raise CommandFailed(
            f"{name} has no such open record {min(missing_ids)}", why=why, help_line=f"odradek dlq show {shlex.quote(name)}"
        )
    if len(by_owner) > 1:
        owners = printable(", ".join(map(str, sorted(by_owner))))
        raise CommandFailed(f"the records have several owners: {owners}", help_line="select one with --owner", code=ExitCode.WRONG_USAGE)
    return next(iter(by_owner.values()), None)


def new_producer(options: argparse.Namespace) -> Producer:
    """Only the topic's own size limit applies, and the original may have met that only with compression."""
    own = {
        "client.id": CLIENT_ID,
        "acks": "all",
        "enable.idempotence": "true",
        "compression.type": "gzip",
        "max.request.size": _RECORD_BYTES_MAX,
        "buffer.memory": _RECORD_BYTES_MAX,
    }
    return Producer(options.bootstrap, {**settings_for(PRODUCER_SETTINGS, options), **own}, on_failure=log_failure)


@final
class Resolving:
    """The second pass. `step` resolves some records, and adds them to `done_count`."""

    def __init__(self, scan: TopicScan, selection: Selection, selected: Selected) -> None:
        self.done_count = 0
        self.failures: list[CommandFailed] = []
        self.interrupted = threading.Event()
        self._scan = scan
        self._selection = selection
        self._selected = selected
        self._queue = selected.queue
        self._stored_count = 0
        self._stored_s = time.monotonic()

    async def run(self, verb: str, step: Callable[[Queue, Sequence[DeadLetter]], Awaitable[None]], *, step_size: int) -> None:
        with stop_signals(self.interrupted.set, _abort):
            try:
                await self._resolve_all(verb, step, step_size)
            except (CommandFailed, OdradekError) as error:
                self.failures.append(self._scan.access.failure(error))
            await self._store_last()
        if self.interrupted.is_set():
            help_line = "repeat the command for the remaining records"
            self.failures.insert(0, CommandFailed("interrupted", help_line=help_line, code=ExitCode.INTERRUPTED))

    async def _resolve_all(self, verb: str, step: Callable[[Queue, Sequence[DeadLetter]], Awaitable[None]], step_size: int) -> None:
        queue = self._queue = await self._scan.reload(self._queue.owner)
        async with aclosing(self._scan.pages(self._selection, verb=verb)) as pages:
            async for page, found in pages:
                if not queue.is_in_connect:
                    queue.skip_others(page)
                letters = (letter for letter_queue, letter in found if letter_queue is queue)
                while not self.interrupted.is_set() and (some := list(islice(letters, step_size))):
                    await step(queue, some)
                    if time.monotonic() - self._stored_s >= STORE_INTERVAL_S:
                        await self._store()
                if self.interrupted.is_set():
                    return

    async def _store(self) -> None:
        scan = self._scan
        if not self._queue.is_in_connect:
            await store_queue(scan.admin, scan.topic, self._queue, partial(new_producer, scan.options))
        self._stored_count, self._stored_s = self.done_count, time.monotonic()

    async def _store_last(self) -> None:
        try:
            await self._store()
        except OdradekError as error:
            what = f"the outcome of the last {records_text(self.done_count - self._stored_count)} was not stored, so they are still open"
            self.failures.append(CommandFailed(what, why=str(error)))
            self.done_count = self._stored_count

    def report(self, result: str) -> Report:
        report = outcome_report(self._scan.options, self._selected, self.done_count, result)
        report.failures = self.failures
        report.done_count = 0 if self.interrupted.is_set() else self.done_count
        return report


def outcome_report(options: argparse.Namespace, selected: Selected | None, count: int, result: str) -> Report:
    """`result` is a phrase such as `retried` or `would be discarded`."""
    if options.output != JSON:
        return Report([f"{records_text(count)} {result}"])
    owner = None if selected is None else str(selected.queue.owner)
    return Report(json_lines([{"topic": options.topic, "owner": owner, "records": count, "result": result}]))


def _abort() -> None:
    """A second signal ends the process without waiting for a broker or a Connect worker."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.raise_signal(signal.SIGINT)
