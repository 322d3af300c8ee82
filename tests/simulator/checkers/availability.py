"""What must hold while one node of three stays damaged: writes continue, a revocation applies, and health and logs are useful."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence

from tests.simulator.checkers.history import BrokenPromise

# The default of `odradek.metadata.stale.timeout.ms`, and the time that a broker needs to find out that it is behind.
REVOCATION_S_MAX = 25
# How often one node may log one warning or error during a run of about two minutes.
REPEATS_MAX = 25


class Availability:
    """Each subject, such as a partition, must have a success at least every `pause_s_max` seconds."""

    def __init__(self, pause_s_max: float) -> None:
        self._pause_s_max = pause_s_max
        self._last_success_s: dict[str, float] = {}
        self.longest_pause_s = 0.0

    def note(self, subject: str, now_s: float, *, has_succeeded: bool) -> None:
        pause_s = now_s - self._last_success_s.setdefault(subject, now_s)
        self.longest_pause_s = max(self.longest_pause_s, pause_s)
        if pause_s > self._pause_s_max:
            raise BrokenPromise("available", f"{subject} took no write for {pause_s:.1f} s; the limit is {self._pause_s_max} s")
        if has_succeeded:
            self._last_success_s[subject] = now_s


class Revocation:
    """No broker may authorize the reader later than `REVOCATION_S_MAX` after its revocation was acknowledged."""

    def __init__(self) -> None:
        self.revoked_s: float | None = None

    def note_authorized(self, node_id: int, sent_s: float) -> None:
        if self.revoked_s is not None and sent_s - self.revoked_s > REVOCATION_S_MAX:
            raise BrokenPromise(
                "revoked everywhere", f"node {node_id} serves a reader {sent_s - self.revoked_s:.1f} s after its revocation"
            )


def check_reported(problems: Sequence[str], node_id: int, symptom: str) -> None:
    """One of the problems must name the node and match the pattern `symptom`."""
    if not any(re.search(symptom, problem) and f"broker {node_id}" in problem for problem in problems):
        raise BrokenPromise("truthful health", f"no problem of node {node_id} matches {symptom!r}: {problems}")


def check_healthy(problems: Sequence[str]) -> None:
    if problems:
        raise BrokenPromise("truthful health", f"the fault has ended, but {problems[0]}")


class LogVolume:
    """Counts the warnings and errors of each node."""

    def __init__(self) -> None:
        self._counts: Counter[tuple[str, str]] = Counter()

    def on_note(self, who: str, event: str, fields: Mapping[str, object]) -> None:
        if event.startswith(("WARNING", "ERROR")):
            self._counts[who, event] += 1

    def check(self) -> None:
        for (who, event), count in self._counts.items():
            if count > REPEATS_MAX:
                raise BrokenPromise("no log flood", f"{who} logged {count} times: {event}")
