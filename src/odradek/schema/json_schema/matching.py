"""Matches the branches of an old combined schema with compatible branches of the new one."""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from odradek.schema.json_schema.finding import Branch, Compare, Found

_Branches: TypeAlias = Sequence[Branch]


@dataclass(frozen=True, slots=True)
class Matching:
    """`partners` maps old branch indexes to new ones. `alone` is an old branch that needs a partner and has none."""

    partners: dict[int, int]
    alone: int | None


def matched(old: _Branches, new: _Branches, equal: Mapping[int, int]) -> Generator[Found | Compare, bool, Matching]:
    """Finds a distinct compatible partner for each branch of the smaller side.

    Most branches do not change, so each tries the `equal` branch first and then the one at its own position. If no partner is free, it
    searches for an augmenting path, as in bipartite matching. A branch without such a path will not have one later, so the search stops at
    the first branch that needs a partner and has none.
    """
    partner_of_new: dict[int, int] = {}
    alone_max = max(0, len(old) - len(new))
    alone = None
    for start in range(len(old)):
        yield from _give_a_partner(start, old, new, equal, partner_of_new)
        if start + 1 - len(partner_of_new) > alone_max:
            alone = start
            break
    return Matching({index: other for other, index in partner_of_new.items()}, alone)


def _give_a_partner(
    start: int, old: _Branches, new: _Branches, equal: Mapping[int, int], partner_of_new: dict[int, int]
) -> Generator[Found | Compare, bool]:
    reached_from: dict[int, int] = {}
    waiting = deque((start,))
    while waiting:
        index = waiting.popleft()
        own_position = min(index, len(new) - 1)
        for other in (equal.get(index, own_position), own_position, *range(len(new))):
            if other in reached_from or not (yield Compare(old[index], new[other], counts=False)):
                continue
            reached_from[other] = index
            if other not in partner_of_new:
                _exchange(other, start, reached_from, partner_of_new)
                return
            waiting.append(partner_of_new[other])


def _exchange(free: int, start: int, reached_from: dict[int, int], partner_of_new: dict[int, int]) -> None:
    """Reassigns the partners along the augmenting path, starting from the free branch."""
    partners = {index: other for other, index in partner_of_new.items()}
    other: int | None = free
    while other is not None:
        index = reached_from[other]
        partner_of_new[other] = index
        other = partners.get(index) if index != start else None
