"""Decides from the writer process's reports which tables are stalled. The node decides, because a process that hangs reports nothing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, final

STALL_S: Final = 45.0


@final
class TableProgress:
    """A table is stalled if its rounds have failed, or the process has been silent, for `STALL_S`."""

    def __init__(self) -> None:
        self.misfits: Counter[str] = Counter()
        self.unapplied: Counter[str] = Counter()
        self.may_differ: dict[str, bool] = {}
        self._reported_s: float | None = None
        self._failures: dict[str, tuple[float, str]] = {}

    def on_report(self, report: Mapping[str, Any], now_s: float) -> None:
        """A report without a topic is a heartbeat. Any other follows a commit or a round, and has its error or its counts."""
        previous_s, self._reported_s = self._reported_s, now_s
        if (topic := report.get("topic")) is None:
            return
        if "error" in report:
            # The time that the failed step took counts too.
            self.on_failure([topic], report["error"], now_s if previous_s is None else previous_s)
        else:
            self._failures.pop(topic, None)
            self.misfits[topic] += report.get("misfits", 0)
            self.unapplied[topic] += report.get("unapplied", 0)
            if "may_differ" in report:
                self.may_differ[topic] = report["may_differ"]

    def on_failure(self, topics: Collection[str], reason: str, now_s: float) -> None:
        for topic in topics:
            self._failures[topic] = (self._failures[topic][0] if topic in self._failures else now_s, reason)

    def on_assignment(self, topics: Collection[str], now_s: float) -> None:
        if self._reported_s is None:
            self._reported_s = now_s
        for topic in {*self._failures, *self.misfits}.difference(topics):
            self._failures.pop(topic, None)
            self.may_differ.pop(topic, None)
            del self.misfits[topic], self.unapplied[topic]

    def stalled(self, topics: Collection[str], now_s: float) -> dict[str, str]:
        """The reason for each of `topics` that is stalled."""
        is_silent = self._reported_s is not None and now_s - self._reported_s >= STALL_S
        found = dict.fromkeys(topics if is_silent else (), "the writer process is waiting for the catalog, the warehouse or a broker")
        failures = {topic: failure for topic, failure in self._failures.items() if topic in topics}
        return found | {topic: reason for topic, (since_s, reason) in failures.items() if is_silent or now_s - since_s >= STALL_S}
