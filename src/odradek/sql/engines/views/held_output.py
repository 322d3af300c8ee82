"""Keeps a wrong result out of a view's topic, and writes the difference once the result is right again.

The rows store always has the current result. While the output is held, the task stores each changed key with a digest of the row that the
topic has. The entries commit with the rest of its state, so a restarted task continues to hold.

The only compute task of a view sees its own errors begin and end. Any other fault reaches it as a doubt; see `doubts`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b
from typing import Final, final

from odradek.sql.engines.views.doubts import Clearance
from odradek.sql.engines.views.encoding import END, pack, row_decoder
from odradek.sql.engines.views.event_time.steps import FinalStep
from odradek.sql.engines.views.exchange import View
from odradek.sql.engines.views.problems import HELD, error_counts
from odradek.sql.engines.views.state import TaskSection, ViewState
from odradek.sql.language.types.sql_types import Row
from odradek.streams.processors.node import NodeContext
from odradek.streams.processors.punctuation import Schedule

_POLL_MS: Final = 100
# The difference is written in steps of about this size. Each row counts for its objects in memory too.
STEP_BYTES: Final = 4 << 20
_ROW_OVERHEAD_BYTES: Final = 500
_PAGE_ROWS: Final = 64
# In place of a digest, if the topic's row is not known.
_UNKNOWN: Final = b"?"


def _digest(values: Row | None) -> bytes:
    return blake2b(pack(values), digest_size=16).digest()


@final
class HeldOutput:
    def __init__(
        self, view: View, node: NodeContext, state: ViewState, topic: str, read: Callable[[Row], Row | None], write: Callable[[Row], int]
    ) -> None:
        """`read` returns the current values of a key. `write` writes its current row to `topic`, and returns that record's size."""
        self._view, self._node, self._context = view, node, node.context
        self._topic, self._read, self._write = topic, read, write
        self._decode_key = row_decoder(column.type for column in view.plan.schema.keys)
        self._held = state.section(0, TaskSection.UNPUBLISHED_KEYS)
        self._has_keys = bool(self._held.synced().scan(self._held.prefix, self._held.prefix + END, 1))
        self._has_doubt = self._has_keys or HELD in node.context.offset_metadata
        self._is_holding = self._has_doubt
        self._clearance: Clearance | None = None
        # The keys of the records in the task's output that the worker has not taken yet.
        self._unsent: list[Row] = []
        self._poll: Schedule | None = None
        self._schedule_poll()

    def doubt(self) -> None:
        """A clearance that was requested earlier does not cover this doubt."""
        if self._view.output.is_strict():
            self._has_doubt = self._is_holding = True
            self._clearance = None

    def check(self) -> None:
        """Call this before the steps publish the changes that they have computed."""
        control = self._view.output
        if not control.is_strict():
            self._has_doubt = self._is_holding = False
        elif not self._has_doubt and control.is_blocked():
            self.doubt()
        elif self._has_own_errors():
            self._is_holding = True

    def _has_own_errors(self) -> bool:
        """With several compute tasks, an error and its correction can be counted by different ones, so each sends doubts."""
        counts = error_counts(self._context.offset_metadata, self._view.plan.topics)
        return self._view.partitions == 1 and any(count > 0 for count in counts.values())

    def on_omitted_row(self) -> None:
        """The result lacks a row, so the changes that were published along with it are taken back."""
        if self._is_holding or not self._view.output.is_strict():
            return
        self._is_holding = True
        if self._view.partitions > 1:
            self.doubt()
        self.take_back()

    def take_back(self) -> None:
        """Hold the changes that the worker has not taken yet. A final row is right without the others, and may have expired."""
        output = self._context.output
        if output and not isinstance(self._view.plan.steps[-1], FinalStep):
            output[:] = [record for record in output if record[0] != self._topic]
            self._held.writes.update({self._held.prefix + pack(key): _UNKNOWN for key in self._unsent})
            self._has_keys = self._has_keys or bool(self._unsent)
        self._unsent = []

    def holds(self, key: Row) -> bool:
        """Call this before the rows store changes. Unless it returns True, the caller writes the change to the topic."""
        if self._is_holding:
            entry = self._held.prefix + pack(key)
            if self._held.get(entry) is None:
                self._held.writes[entry], self._has_keys = _digest(self._read(key)), True
            return True
        if self._has_keys:
            self._held.writes[self._held.prefix + pack(key)] = None
        self.note_unsent((key,))
        return False

    @property
    def is_holding(self) -> bool:
        return self._is_holding

    @property
    def is_clear(self) -> bool:
        """Whether nothing is held. The caller may then replace the calls of `holds` with one of `note_unsent`."""
        return not (self._is_holding or self._has_keys)

    def note_unsent(self, keys: Iterable[Row]) -> None:
        """Call this before the changes of these keys are added to the task's output."""
        if not self._context.output:
            self._unsent.clear()
        self._unsent += keys

    def flush(self, *, is_complete: bool) -> None:
        """Prepare a commit. `is_complete` means that the rows store has the effects of all changes that the steps have received."""
        if not (self._is_holding or self._has_keys or HELD in self._context.offset_metadata):
            return
        if not self._view.output.is_strict() or (self._clearance is not None and self._clearance.is_granted):
            self._has_doubt, self._clearance = False, None
        if is_complete and not self._has_doubt:
            self._is_holding = False
            self.check()
        if self._has_doubt and self._clearance is None:
            self._clearance = Clearance(self._context.partition)
            self._view.output.request(self._clearance)
        if is_complete and self._has_keys and not self._is_holding:
            self._release()
        if self._is_holding or self._has_keys:
            self._context.offset_metadata[HELD] = 1
        else:
            self._context.offset_metadata.pop(HELD, None)
        self._schedule_poll()

    def _release(self) -> None:
        """A view with whole transactions writes the whole difference in this commit, and any other view one step of it."""
        self._context.timestamp = self._context.now_ms()
        steps = self._steps()
        self._has_keys = next(steps, False)
        if self._has_keys and self._view.plan.transactions:
            self._node.long_flush, self._has_keys = steps, False

    def _steps(self) -> Iterator[bool]:
        held, size_bytes = self._held, 0
        while page := held.synced().scan(held.prefix, held.prefix + END, _PAGE_ROWS):
            for entry, published in page:
                held.writes[entry] = None
                key = self._decode_key(entry[len(held.prefix) :])
                size_bytes += _ROW_OVERHEAD_BYTES
                if _digest(self._read(key)) != published:
                    size_bytes += self._write(key)
            if size_bytes >= STEP_BYTES:
                size_bytes = 0
                yield True

    def _schedule_poll(self) -> None:
        """Only more input can correct the task's own errors, so it does not poll for that."""
        if self._poll is not None:
            self._poll.cancel()
        self._poll = None
        if self._has_doubt or ((self._is_holding or self._has_keys) and not self._has_own_errors()):
            self._poll = self._node.wall_clock_punctuations.add(self._context.now_ms() + _POLL_MS, _POLL_MS, self._node.name, self._on_poll)

    def _on_poll(self, now_ms: int) -> None:
        """A punctuation makes the worker call `flush`."""
