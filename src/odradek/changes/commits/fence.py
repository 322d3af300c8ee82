"""A sequencer's request to learn when it has received all records that exist now. Tasks do no I/O, so the server answers it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from odradek.base.identifiers import TopicPartition


@dataclass
class Fence:
    """The server sets `ends` to the end offsets that the task has reached. Until then, it can set `obstacle` to what it waits for."""

    # What the sequencer had received before the request: the last arrival, and the timestamps of its `Arrivals`.
    requested_at: int
    boundary_ms: int
    copied_ms: int
    ends: Mapping[TopicPartition, int] | None = None
    obstacle: str = ""


@dataclass
class FenceService:
    """A server sets `request` before it starts the tasks, which may call it in another thread."""

    request: Callable[[Fence], object] | None = None
