"""Reads a DLQ topic once, and sorts its open records into the queues of their owners."""

from __future__ import annotations

import argparse
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from contextlib import aclosing
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.chosen_cluster import TOPIC_NAMES
from odradek.cli.common.cluster_command import Report
from odradek.cli.dlq.access import Action, NeededAccess
from odradek.cli.dlq.connectors import Connectors
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.dead_letters.core.letter import UNKNOWN_OWNER, DeadLetter, Owner, OwnerKind
from odradek.client.dead_letters.core.queue import LetterPage, Queue
from odradek.client.dead_letters.core.selection import Selection
from odradek.client.dead_letters.retention import read_expiry
from odradek.client.errors import BrokerError, ClientError
from odradek.client.grants import is_denial
from odradek.toolkit.dead_letters.reading import Ranges, read_pages, stored_ranges
from odradek.toolkit.dead_letters.resolution import read_queue

OWNERS_MAX: Final = 1_000
EVERYTHING: Final = Selection()


class OpenLetter(NamedTuple):
    queue: Queue
    letter: DeadLetter


@final
class TopicScan:
    """`ranges` are fixed at the start, so a retried record that fails again is not retried again. `queues` grows as owners are found."""

    def __init__(
        self,
        admin: AdminClient,
        options: argparse.Namespace,
        connectors: Connectors,
        topic: TopicDescription,
        ranges: Ranges,
        access: NeededAccess,
    ) -> None:
        self.access = access
        self.admin = admin
        self.options = options
        self.connectors = connectors
        self.topic = topic
        self.ranges = ranges
        self.progress = status_line()
        self.queues: dict[Owner, Queue] = {}
        self._queues_by_named_owner: dict[Owner, list[Queue]] = {}

    async def reload(self, owner: Owner) -> Queue:
        """Read the state of a queue again. Others may have resolved records while a prompt was waiting."""
        self.queues, self._queues_by_named_owner = {}, {}
        queue = self.queues[owner] = await self._queue(owner)
        return queue

    async def pages(
        self, selection: Selection = EVERYTHING, *, verb: str = "reading"
    ) -> AsyncGenerator[tuple[LetterPage, list[OpenLetter]]]:
        """Yield each fetch with its open, selected records, and show the progress. A caller that stops early must close the generator."""
        ranges = selection.narrowed(self.ranges)
        total, done = sum(map(len, ranges.values())), 0
        try:
            async with aclosing(read_pages(self.admin, ranges, self.options.timeout / 1_000)) as pages:
                async for page in pages:
                    new_owners = {letter.owner for letter in page.letters} - self._queues_by_named_owner.keys()
                    for owner in new_owners:
                        if self._is_wanted(owner):
                            self.access.add(owner, page.letters)
                    for owner in new_owners:
                        self._queues_by_named_owner[owner] = await self._queues_for(owner)
                    found = [
                        OpenLetter(queue, letter)
                        for letter in page.letters
                        for queue in self._queues_by_named_owner[letter.owner]
                        if queue.is_open(letter) and selection.matches(letter)
                    ]
                    yield page, found
                    done += len(page.offsets)
                    self.progress.show(f"{verb} {self.topic.name}: {done:,} of {total:,} offsets")
        finally:
            self.progress.clear()
        wanted = getattr(self.options, "owner", None)
        if wanted is not None and not self.queues:
            raise CommandFailed(f"{wanted} has no such records in {self.topic.name}", help_line=f"odradek dlq list {self.topic.name}")

    async def _queues_for(self, named: Owner) -> list[Queue]:
        """A record that names no owner belongs to every connector that uses the topic."""
        if len(self._queues_by_named_owner) >= OWNERS_MAX:
            raise CommandFailed(f"the records of {self.topic.name} name more than {OWNERS_MAX:,} groups and connectors")
        queues = []
        if named == UNKNOWN_OWNER:
            topics = await self.connectors.dlq_topics()
            owners = [Owner(OwnerKind.CONNECTOR, name) for name, topic in topics.items() if topic == self.topic.name]
            queues = [queue for owner in owners if (queue := await self._queue(owner)).is_in_connect]
        if not queues and self._is_wanted(named):
            queues = [await self._queue(named)]
        wanted = [queue for queue in queues if self._is_wanted(queue.owner)]
        self.queues |= {queue.owner: queue for queue in wanted}
        return wanted

    def _is_wanted(self, owner: Owner) -> bool:
        return getattr(self.options, "owner", None) in (None, str(owner), owner.name or None)

    async def _queue(self, owner: Owner) -> Queue:
        queue = self.queues.get(owner)
        if queue is None and owner.kind is OwnerKind.CONNECTOR:
            queue = await self.connectors.queue(owner.name, self.topic)
        return queue or await read_queue(self.admin, self.topic, owner)

    async def expiry_notes(self) -> list[str]:
        expiry = await read_expiry(self.admin, self.topic.name)
        return [] if expiry is None else [f"warning: {expiry.sentence}; to keep them, run `{expiry.remedy}`"]


def with_scan(
    options: argparse.Namespace, action: Action, command: Callable[[TopicScan], Awaitable[Report]]
) -> Callable[[AdminClient], Coroutine[None, None, Report]]:
    """Run `command` on the DLQ that `options` name. A denial fails with the command that grants the ACLs."""

    async def run(admin: AdminClient) -> Report:
        access = NeededAccess(options, options.topic, action)
        try:
            return await command(await start_scan(admin, options, options.topic, access))
        except ClientError as error:
            if not is_denial(error):
                raise
            raise access.failure(error) from error

    return run


async def start_scan(
    admin: AdminClient, options: argparse.Namespace, name: str, access: NeededAccess, connectors: Connectors | None = None
) -> TopicScan:
    """Raises CommandFailed and ClientError."""
    topic = (await admin.describe_topics([name])).topics[name]
    if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise CommandFailed(f'topic "{name}" does not exist', help_line=f"`odradek dlq list` shows the DLQs, and {TOPIC_NAMES}")
    if topic.error_code != ErrorCode.NONE:
        raise BrokerError(topic.error_code, f'topic "{name}" cannot be read')
    ranges = await stored_ranges(admin, topic, options.timeout / 1_000)
    return TopicScan(admin, options, connectors or Connectors(admin, options), topic, ranges, access)
