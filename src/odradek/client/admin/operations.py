"""The base class of the parts of `AdminClient`, with their request sender and timeout."""

from __future__ import annotations

from collections.abc import Callable

from odradek.client.admin.requests import Questions
from odradek.client.connection.requester import Deadline, Requester


class Operations:
    """Each operation has its own timeout of `timeout_s`."""

    def __init__(self, requester: Requester, timeout_s: float, now_ms: Callable[[], int]) -> None:
        self._requester = requester
        self._timeout_s = timeout_s
        self._now_ms = now_ms
        self._questions = Questions(requester, timeout_s)

    def _deadline(self) -> Deadline:
        return Deadline.after(self._timeout_s)
