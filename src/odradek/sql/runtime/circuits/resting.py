"""Decides which views of a circuit rest, so that the servers divide the work. This module is pure.

A view *rests* on a server that neither publishes it nor has had a reader of it lately, unless a view that reads it is awake. A resting view
keeps its rows, and runs no job. It catches up in occasional *rounds*, so that a reader or a takeover finds little work left.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.sql.runtime.circuits.schedule import Frame, Member

# A view stays awake for this long after a read.
AWAKE_S: Final = 60.0
# The rounds start at this interval, or at a longer one that limits them to this share of the time.
ROUND_S: Final = 20.0
_ROUND_SHARE: Final = 0.1


@final
class Resting:
    def __init__(self, now_s: float) -> None:
        self._round_started_s = now_s
        # The views of the last round, each with its busy time before that.
        self._busy_before_s: dict[Member, float] = {}

    def update(self, views: Sequence[Member], front: Frame | None, now_s: float) -> None:
        """Each of `views` follows those that it reads."""
        if now_s >= self._next_round_s():
            self._start_round([view for view in views if view.is_resting], front, now_s)
        needed: set[Member] = set()
        for view in reversed(views):
            was_read = now_s - view.read_s < AWAKE_S
            is_returning = view.is_returning and not view.is_stopped
            if view in needed or was_read or is_returning or not view.may_rest:
                needed.update(view.parents)
                _wake(view, front)
            else:
                view.is_resting, view.return_number = True, 0

    def _next_round_s(self) -> float:
        if any(view.is_returning and view.job is not None for view in self._busy_before_s):
            return math.inf
        busy_s = sum(view.busy_s - before_s for view, before_s in self._busy_before_s.items() if view.is_resting)
        return self._round_started_s + max(ROUND_S, busy_s / _ROUND_SHARE)

    def _start_round(self, views: Iterable[Member], front: Frame | None, now_s: float) -> None:
        self._round_started_s, self._busy_before_s = now_s, {}
        for view in views:
            self._busy_before_s[view] = view.busy_s
            _wake(view, front)


def _wake(view: Member, front: Frame | None) -> None:
    """A view that has missed frames catches up in the background, so that it delays no other."""
    if view.is_resting and front is not None and view.frame is not front:
        view.return_number, view.is_slow = front.number, True
    view.is_resting = False
