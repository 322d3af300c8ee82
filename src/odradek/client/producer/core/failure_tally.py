"""Counts failed records whose error the program has not retrieved, without keeping the records."""

from __future__ import annotations

from typing import final

from odradek.client.errors import ClientError


@final
class FailureTally:
    """The records of one topic that failed with the same error. A delivery lowers `count` when the program reads its error."""

    __slots__ = ("count", "error", "last_serial", "logged_count", "topic")

    def __init__(self, topic: str | None, error: ClientError) -> None:
        # None for the records of a transaction that was left open.
        self.topic = topic
        self.error = error
        self.count = 0
        self.logged_count = 0
        # The producer numbers its failures. This is the number of the latest one in this tally.
        self.last_serial = 0
