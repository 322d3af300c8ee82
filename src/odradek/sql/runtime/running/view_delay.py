"""Measures how long a view needs for the records of its inputs."""

from __future__ import annotations

from collections.abc import Callable
from typing import final


@final
class ViewDelay:
    """Times the server's periodic checks, each of which waits until the view has committed the records that exist at its start."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._last_duration_s = 0.0
        # A view waits for its first records from its start.
        self._started_s: float | None = clock()

    @property
    def seconds(self) -> float:
        waited_s = 0.0 if self._started_s is None else self._clock() - self._started_s
        return round(max(self._last_duration_s, waited_s), 1)

    def start_check(self) -> None:
        """A check that has failed still counts as waiting."""
        if self._started_s is None:
            self._started_s = self._clock()

    def end_check(self) -> None:
        assert self._started_s is not None
        self._last_duration_s, self._started_s = self._clock() - self._started_s, None
