"""Decides from the writer process's reports which tables are stalled. The node decides, because a process that hangs reports nothing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, final

STALL_S: Final = 45.0
_WAITING: Final = "the writer process is waiting for the catalog, the warehouse or a broker"


@final
class TableProgress:
    """A table is stalled if its rounds have failed or made no progress, or the process has been silent, for `STALL_S`."""

    def __init__(self) -> None:
        self.misfits: Counter[str] = Counter()
        self.unapplied: Counter[str] = Counter()
        self.may_differ: dict[str, bool] = {}
        # Whether a keyed table has registry-encoded values as bytes.
        self.is_undecoded: dict[str, bool] = {}
        self._reported_s: float | None = None
        self._failures: dict[str, tuple[float, str]] = {}
        self._started_s = 0.0
        # For how long each round had made no progress at the last heartbeat.
        self._waits_s: dict[str, float] = {}

    def on_start(self, now_s: float) -> None:
        """A new process has started."""
        self._started_s, self._waits_s = now_s, {}

    def longest_wait_s(self, now_s: float) -> float:
        """For how long the current process, or one of its rounds, has made no progress."""
        silence_s = now_s - max(self._started_s, self._reported_s or 0.0)
        return max([silence_s, *self._waits_s.values()])

    def on_report(self, report: Mapping[str, Any], now_s: float) -> None:
        """A report without a topic is a heartbeat. Any other follows a commit or a round, and has its error or its counts."""
        self._reported_s = now_s
        self._waits_s = report.get("waits_s", self._waits_s)
        if (topic := report.get("topic")) is None:
            return
        if "error" in report:
            self.on_failure([topic], report["error"], now_s)
        else:
            self._failures.pop(topic, None)
            self._waits_s.pop(topic, None)
            self.misfits[topic] += report.get("misfits", 0)
            self.unapplied[topic] += report.get("unapplied", 0)
            if "may_differ" in report:
                self.may_differ[topic] = report["may_differ"]
            if "is_undecoded" in report:
                self.is_undecoded[topic] = report["is_undecoded"]

    def on_failure(self, topics: Collection[str], reason: str, now_s: float) -> None:
        for topic in topics:
            # The time that the failed step took counts too.
            since_s = now_s - self._waits_s.pop(topic, 0)
            self._failures[topic] = (self._failures[topic][0] if topic in self._failures else since_s, reason)

    def on_assignment(self, topics: Collection[str], now_s: float) -> None:
        if self._reported_s is None:
            self._reported_s = now_s
        for topic in {*self._failures, *self.misfits}.difference(topics):
            self._failures.pop(topic, None)
            self.may_differ.pop(topic, None)
            self.is_undecoded.pop(topic, None)
            del self.misfits[topic], self.unapplied[topic]

    def stalled(self, topics: Collection[str], now_s: float) -> dict[str, str]:
        """The reason for each of `topics` that is stalled."""
        is_silent = self._reported_s is not None and now_s - self._reported_s >= STALL_S
        found = {topic: _WAITING for topic in topics if is_silent or self._waits_s.get(topic, 0) >= STALL_S}
        failures = {topic: failure for topic, failure in self._failures.items() if topic in topics}
        return found | {topic: reason for topic, (since_s, reason) in failures.items() if is_silent or now_s - since_s >= STALL_S}
