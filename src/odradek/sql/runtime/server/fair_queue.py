"""Decides which query gets a free slot. It has no clock and never waits; `open_queries` drives it.

A free slot goes to the waiting user who holds the fewest slots, and users who hold equally many take turns. One user's queries start in
the order of their arrival. So a user with a hundred waiting queries delays another user's first query only until one slot is free.

Invariants: at most `capacity` slots are held, no user holds more than their share, and no slot is free while a query could use it.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import final


@final
@dataclass(frozen=True, slots=True, eq=False)
class Ticket:
    """One query's request for a slot. `share` is the most slots that its user may hold."""

    user: str
    share: int


@final
class FairQueue:
    def __init__(self, capacity: int) -> None:
        self.capacity = capacity
        self.running_count = 0
        self.waiting_count = 0
        self._running: Counter[str] = Counter()
        # The users are in the order of their turns, and their tickets in the order of arrival.
        self._waiting: dict[str, dict[Ticket, None]] = {}

    def running_of(self, user: str) -> int:
        return self._running[user]

    def waiting_of(self, user: str) -> int:
        return len(self._waiting.get(user, ()))

    def try_start(self, ticket: Ticket) -> bool:
        """Give the ticket a slot if it need not wait."""
        if ticket.user in self._waiting or not self._fits(ticket):
            return False
        self._take_slot(ticket)
        return True

    def enqueue(self, ticket: Ticket) -> None:
        """Add a ticket that `try_start` has declined."""
        self._waiting.setdefault(ticket.user, {})[ticket] = None
        self.waiting_count += 1

    def leave(self, ticket: Ticket) -> list[Ticket]:
        """Remove a ticket, whether it waits or holds a slot. Return the tickets that now hold one."""
        if ticket in self._waiting.get(ticket.user, ()):
            self._dequeue(ticket)
        else:
            self._return_slot(ticket)
        started = []
        while self._waiting and (chosen := self._choose()) is not None:
            self._dequeue(chosen)
            self._take_slot(chosen)
            if chosen.user in self._waiting:
                self._waiting[chosen.user] = self._waiting.pop(chosen.user)
            started.append(chosen)
        return started

    def _choose(self) -> Ticket | None:
        oldest_tickets = (next(iter(tickets)) for tickets in self._waiting.values())
        return min(filter(self._fits, oldest_tickets), key=lambda ticket: self._running[ticket.user], default=None)

    def _fits(self, ticket: Ticket) -> bool:
        return self.running_count < self.capacity and self._running[ticket.user] < ticket.share

    def _take_slot(self, ticket: Ticket) -> None:
        self._running[ticket.user] += 1
        self.running_count += 1

    def _return_slot(self, ticket: Ticket) -> None:
        assert self._running[ticket.user] > 0
        self._running[ticket.user] -= 1
        self.running_count -= 1
        if not self._running[ticket.user]:
            del self._running[ticket.user]

    def _dequeue(self, ticket: Ticket) -> None:
        tickets = self._waiting[ticket.user]
        del tickets[ticket]
        self.waiting_count -= 1
        if not tickets:
            del self._waiting[ticket.user]
