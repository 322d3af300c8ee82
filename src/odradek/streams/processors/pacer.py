"""Lets an operator offer to pause during long work, and reports how long its worker has computed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")


class Pacer:
    """This class never pauses, and its clock stays at zero. A runtime that shares its time subclasses it.

    Queries may read the task's stores during a pause, so an operator must not offer one from inside a store's method.
    """

    def __init__(self) -> None:
        # Whether the current time slice is over. A hot loop tests this itself, and then calls `pause`.
        self.is_due = False
        # The length of all finished slices.
        self.busy_s = 0.0

    def pause(self) -> None:
        """Return at the start of the next slice. If the worker is closing, this raises an exception that no operator may catch."""

    def offer_pause(self) -> None:
        if self.is_due:
            self.pause()

    def paced(self, items: Iterable[T]) -> Iterator[T]:
        """Offer a pause before each item."""
        for item in items:
            if self.is_due:
                self.pause()
            yield item
