"""What becomes of the nodes of a cluster on this machine: which are started, which again and when, and when all of it is over.

A node that ends by itself is started again, after a pause that doubles with each end and is short again once the node has served for
`STEADY_MS`. Where so many nodes end before the cluster has ever served that no majority is left, nobody can use it, and the
start is given up: what is wrong then does not pass by itself.

Plain decisions: processes, signals and the clock belong to `cluster_run`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, final

PAUSE_MS_FIRST: Final = 500
PAUSE_MS_MAX: Final = 30_000
STEADY_MS: Final = 60_000


@final
@dataclass(frozen=True, slots=True)
class StartNode:
    """Start the process of a node."""

    node_id: int


@final
@dataclass(frozen=True, slots=True)
class StopNodes:
    """Send the processes of these nodes the signal to stop."""

    node_ids: tuple[int, ...]


@final
@dataclass(frozen=True, slots=True)
class SayServing:
    """The cluster serves for the first time, with these nodes."""

    node_ids: tuple[int, ...]


@final
@dataclass(frozen=True, slots=True)
class SayServingAgain:
    """A node serves that had ended."""

    node_id: int


@final
@dataclass(frozen=True, slots=True)
class SayEnded:
    """A node has ended by itself, and is started again after the pause; with None it is not."""

    node_id: int
    exit_code: int
    pause_ms: int | None


Effect = StartNode | StopNodes | SayServing | SayServingAgain | SayEnded


@dataclass(slots=True)
class _Node:
    """`start_at_ms` is set while it waits for its next start, `serving_since_ms` while it serves."""

    is_running: bool = False
    start_at_ms: int | None = None
    serving_since_ms: int | None = None
    # Ends since it has last served for long.
    ends_count: int = 0


@final
class NodeSupervision:
    """Call `begin`, then the method for whatever happens, and `on_time` at `deadline_ms`, until `is_over`."""

    def __init__(self, node_ids: Iterable[int]) -> None:
        self._nodes = {node_id: _Node() for node_id in node_ids}
        self._has_served = False
        self._is_stopping = False
        self.has_failed = False

    @property
    def is_over(self) -> bool:
        return self._is_stopping and not any(node.is_running for node in self._nodes.values())

    @property
    def deadline_ms(self) -> int | None:
        """When the next node is to be started; None while none waits."""
        return min((node.start_at_ms for node in self._nodes.values() if node.start_at_ms is not None), default=None)

    def begin(self) -> list[Effect]:
        return [self._start(node_id) for node_id in self._nodes]

    def on_time(self, now_ms: int) -> list[Effect]:
        """Start the nodes whose pause is over."""
        return [
            self._start(node_id) for node_id, node in self._nodes.items() if node.start_at_ms is not None and node.start_at_ms <= now_ms
        ]

    def on_serving(self, node_id: int, now_ms: int) -> list[Effect]:
        """Clients can connect to a node."""
        self._nodes[node_id].serving_since_ms = now_ms
        return [SayServingAgain(node_id)] if self._has_served else self._first_serving()

    def on_ended(self, node_id: int, exit_code: int, now_ms: int) -> list[Effect]:
        """The process of a node has ended; below 0, `exit_code` is the signal that ended it."""
        node = self._nodes[node_id]
        has_been_steady = node.serving_since_ms is not None and now_ms - node.serving_since_ms >= STEADY_MS
        node.is_running = False
        node.serving_since_ms = None
        if self._is_stopping:
            return []
        node.ends_count = 1 if has_been_steady else node.ends_count + 1
        if not self._has_served and self._ended_count() * 2 >= len(self._nodes):
            self.has_failed = True
            return [SayEnded(node_id, exit_code, None), *self.stop()]
        pause_ms = min(PAUSE_MS_FIRST << min(node.ends_count - 1, 16), PAUSE_MS_MAX)
        node.start_at_ms = now_ms + pause_ms
        return [SayEnded(node_id, exit_code, pause_ms), *self._first_serving()]

    def stop(self) -> list[Effect]:
        """Stop all nodes, and start none again. A second call tells them once more, which means at once."""
        self._is_stopping = True
        for node in self._nodes.values():
            node.start_at_ms = None
        return [StopNodes(tuple(node_id for node_id, node in self._nodes.items() if node.is_running))]

    def _start(self, node_id: int) -> StartNode:
        node = self._nodes[node_id]
        node.is_running, node.start_at_ms = True, None
        return StartNode(node_id)

    def _ended_count(self) -> int:
        return sum(node.ends_count > 0 and node.serving_since_ms is None for node in self._nodes.values())

    def _first_serving(self) -> list[Effect]:
        """The cluster serves once every node does that has not failed at first."""
        serving = tuple(node_id for node_id, node in self._nodes.items() if node.serving_since_ms is not None)
        if self._has_served or self._is_stopping or not serving or len(serving) + self._ended_count() < len(self._nodes):
            return []
        self._has_served = True
        return [SayServing(serving)]
