"""Reads the oldest open dead letters of one queue, for a page."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final, final

from odradek.client import AdminClient
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.dead_letters.core.letter import DeadLetter, Owner
from odradek.client.dead_letters.core.queue import LetterPage, Queue
from odradek.toolkit.dead_letters.reading import open_ranges, read_pages, stored_ranges
from odradek.toolkit.dead_letters.resolution import read_queue

LETTERS_MAX: Final = 200
LETTER_BYTES_MAX: Final = 16 << 20
# Groups can share a topic, so a search can pass many records of others.
SEARCHED_RECORDS_MAX: Final = 100_000


@final
class Backlog:
    """`is_partial` means that a limit ended the search."""

    def __init__(self, topic: TopicDescription, queue: Queue) -> None:
        self.topic = topic
        self.queue = queue
        self.letters: list[DeadLetter] = []
        self.is_partial = False
        self._searched = 0
        self._size = 0

    def add(self, page: LetterPage) -> None:
        self.queue.skip_others(page)
        for letter in page.letters:
            if len(self.letters) >= LETTERS_MAX or self._size >= LETTER_BYTES_MAX or self._searched >= SEARCHED_RECORDS_MAX:
                self.is_partial = True
                return
            self._searched += 1
            if self.queue.is_open(letter):
                self.letters.append(letter)
                self._size += letter.size


async def read_backlog(admin: AdminClient, topic: TopicDescription, owner: Owner) -> Backlog:
    """Raises ClientError."""
    queue = await read_queue(admin, topic, owner)
    backlog = Backlog(topic, queue)
    async with aclosing(read_pages(admin, open_ranges(queue, await stored_ranges(admin, topic)))) as pages:
        async for page in pages:
            backlog.add(page)
            if backlog.is_partial:
                break
    return backlog
