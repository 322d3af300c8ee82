"""The interface between a compute task and its operators."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from odradek.sql.engines.views.encoding import Change, batch_decoder
from odradek.sql.engines.views.plan import ROW_BYTES, Step
from odradek.sql.engines.views.problems import RowProblems
from odradek.sql.engines.views.state import Section
from odradek.sql.language.functions.registry import Functions
from odradek.streams.processors.pacer import Pacer

T = TypeVar("T")

# About the most rows that one call of `work` handles.
PAGE_ROWS: Final = 2_048
# The objects that the steps create for this many keys fit into the CPU's cache, and are freed before the garbage collector scans them.
PAGE_KEYS: Final = 1_024


@dataclass(frozen=True)
class Resources:
    functions: Functions
    problems: RowProblems
    # Opens a section of the step's state by its number, from 0.
    section: Callable[[int], Section]
    # Sends items to one input of this step in all other tasks.
    broadcast: Callable[[int, list[Any]], None]
    now_ms: Callable[[], int]
    pacer: Pacer


class Operator:
    """Runs one step in one task. The sum of `output` must depend only on the sum of the input, in which weights can be negative.

    Work that can affect any number of rows goes into `jobs`. An operator receives no input while it has jobs. They are stored at a commit,
    so they consist of lists, bytes and numbers.
    """

    def __init__(self, step: Step) -> None:
        self.output: list[Change] = []
        self.jobs: deque[Any] = deque()
        # The time that the output is for, if it depends on one.
        self.clock_ms: int | None = None
        # For each input, the function that reverses `pack` for a list of its items.
        self.decoders = [batch_decoder(one.types) for one in step.inputs]

    def initialize(self) -> None:
        """Produce the output for empty input. This runs once in the life of a view, in its first task."""

    def accept(self, side: int, items: list[Any]) -> None:
        """Process items of one input, without modifying the list."""
        raise NotImplementedError

    def work(self, job: Any) -> int:
        """Do a part of a job, put the rest at the front of `jobs`, and return the cost in rows."""
        raise NotImplementedError

    def waiting_rows(self) -> int:
        """About how many rows of input the jobs stand for."""
        return len(self.jobs)

    def advance_clock(self, now_ms: int) -> None:
        """Follow the wall clock. This runs before the input, and only while the operator has no work left."""

    def settle(self) -> None:
        """Add jobs for deferred work. This runs after `accept` once no input is queued, so a backlog causes that work only once."""


class OneRow(Operator):
    def initialize(self) -> None:
        self.output.append(((), 1))


def cost_of(data: bytes) -> int:
    """A wide row counts as several, so that a limit on rows also bounds memory."""
    return 1 + len(data) // ROW_BYTES


def chunks(items: list[T], size: int) -> Iterator[list[T]]:
    return (items[start : start + size] for start in range(0, len(items), size))
