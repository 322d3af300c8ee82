"""Saves a view, so that a restart neither takes its rows away nor recomputes them. Everything here blocks.

Suppose that `totals` sums a million orders, and three orders change while the server is down. The checkpoint has the rows of `totals`, its
maintainer's state, and the snapshot of `orders` from which both were computed. That snapshot consists of hard links to the table's files,
so it needs little space. The next process compares it with the table's current snapshot, finds three rows, and applies them like any other
change. Each view has its own inputs in its checkpoint, so the checkpoints of tables and views need not be of one commit.

The whole checkpoint is discarded if it is damaged, or if the code, the plan, the settings or the history of a table's topic differ.
Only the state is discarded if an input stores one of the view's columns differently.
"""

from __future__ import annotations

import copy
import hashlib
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Final, NamedTuple, final

import msgspec

from odradek.sql.engines.columnar import checkpoints
from odradek.sql.engines.columnar.block_files import BlockFile, CopyDirectory
from odradek.sql.engines.columnar.blocks import Block
from odradek.sql.engines.columnar.checkpoints import ViewImage
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.engines.columnar.table_layout import TableLayout, key_signature
from odradek.sql.engines.columnar.table_snapshot import Progress as TableProgress
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.columnar.view_writer import ViewWriter
from odradek.sql.engines.maintenance.maintainer import Maintainer
from odradek.sql.engines.maintenance.saved_state import MaintainerState, StateMismatch
from odradek.sql.engines.maintenance.scratch import ScratchImage
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.faults import Finding
from odradek.sql.language.functions.registry import Functions
from odradek.sql.runtime.circuits.code_revision import code_revision
from odradek.sql.runtime.circuits.positions import Progress, TopicMark
from odradek.sql.runtime.followed.read_positions import ReadPosition
from odradek.streams.processors.pacer import Pacer

log = logging.getLogger("odradek.sql")

_PUBLISHED: Final = "published"
_INPUT: Final = "input {}"


class History(NamedTuple):
    """The `LogPosition` of one partition of a table's topic, which includes the topic's id."""

    topic: str
    partition: int
    offset: int
    history: str


class SavedResult(msgspec.Struct, kw_only=True):
    """What the circuit knew about the saved rows."""

    progress: Progress
    # They reach at least as far as the rows. Without any, only the view's topic vouches for the rows, which equal it at `progress`.
    histories: list[History]
    read_position: ReadPosition | None
    checked_ms: int
    complete_ms: int | None
    findings: list[Finding]
    table_findings: list[Finding]
    problem_counts: dict[str, int]
    # That of the topic at `saved_ms`, if its rows were known.
    mark: TopicMark | None
    saved_ms: int


class Subject(NamedTuple):
    """What to save. `published` has the rows of the topic. Without `inputs`, the next process has to recompute the view."""

    result: SavedResult
    published: TableSnapshot | None
    inputs: Mapping[str, TableSnapshot] | None


class Reopened(NamedTuple):
    result: SavedResult
    rows: TableSnapshot
    published: TableSnapshot | None


class _Origin(msgspec.Struct):
    code: str
    plan: str
    settings: str


class _Note(msgspec.Struct, kw_only=True):
    origin: _Origin
    result: SavedResult
    # By input, how it stores the columns that the view uses.
    layouts: dict[str, str] = {}
    maintainer: MaintainerState | None = None


class _SavedState(NamedTuple):
    """`number` changes whenever the maintainer's state does."""

    number: int
    maintainer: MaintainerState
    file: BlockFile


class Capture(NamedTuple):
    """A view at one time. The view can advance while this is written."""

    subject: Subject
    rows: ViewImage
    state_number: int
    # None if it is not wanted, or is in a file already.
    new_state: tuple[MaintainerState, ScratchImage] | None


@final
class ViewCheckpoint:
    """`used` has the columns of each input. One `write` may run while the view advances."""

    def __init__(self, directory: CopyDirectory, plan: ViewPlan, functions: Functions, used: Mapping[str, Collection[str]]) -> None:
        self._directory = directory
        self._used = used
        settings = repr(sorted((name, str(value)) for name, value in functions.settings.items()))
        self._origin = _Origin(code_revision(), f"{plan.fingerprint} {plan.function_revision}", _digest(settings))
        self._state: _SavedState | None = None
        # By name, the layout and the blocks of each input of a state that has yet to be resumed.
        self._inputs: dict[str, tuple[str, Sequence[Block]]] | None = None

    @property
    def is_resumable(self) -> bool:
        return self._inputs is not None

    @property
    def exists(self) -> bool:
        return self._directory.has_checkpoint

    def read(self, writer: ViewWriter, has_histories: Callable[[Sequence[History]], bool]) -> Reopened | None:
        """Give a new writer its saved rows. Return None if it starts empty."""
        loaded = writer.load()
        if loaded is None:
            return None
        try:
            note = msgspec.msgpack.decode(loaded.note, type=_Note)
        except msgspec.DecodeError:
            return self._discard(writer, "its format has changed")
        if note.origin.code != self._origin.code:
            return self._discard(writer, "it was saved by other code")
        if note.origin != self._origin:
            return self._discard(writer, "its plan or its settings have changed")
        if not has_histories(note.result.histories):
            return self._discard(writer, "the topic of a table was restored or replaced, or cannot be checked")
        if note.maintainer is not None and loaded.attachment is not None:
            self._state = _SavedState(0, note.maintainer, loaded.attachment)
            self._inputs = {name: (layout, loaded.others[_INPUT.format(name)]) for name, layout in note.layouts.items()}
        rows = writer.snapshot
        if note.result.mark is None:
            return Reopened(note.result, rows, None)
        published = _snapshot(rows.layout, loaded.others[_PUBLISHED]) if _PUBLISHED in loaded.others else rows
        return Reopened(note.result, rows, published)

    def _discard(self, writer: ViewWriter, reason: str) -> Reopened | None:
        log.info("the checkpoint of a view is discarded", extra={"view": writer.snapshot.source.name, "reason": reason})
        writer.discard()
        return None

    def resume(self, maintainer: Maintainer, current: Mapping[str, TableSnapshot]) -> dict[str, TableSnapshot]:
        """Restore the state, and return the inputs that it reflects. Raises StateMismatch, DamagedCopy, StoreError and OSError."""
        inputs, state, self._inputs = self._inputs, self._state, None
        assert inputs is not None, "it is resumable"
        assert state is not None, "the inputs belong to a state"
        earlier = {}
        for name, snapshot in current.items():
            layout, blocks = inputs[name]
            if layout != _layout_signature(snapshot.layout, self._used[name]):
                raise StateMismatch(f"the columns of {snapshot.source.name} are stored differently")
            # With a layout of its own, a difference compares the rows' values, and trusts none of their offsets.
            earlier[name] = _snapshot(copy.copy(snapshot.layout), _with_shared_files(blocks, snapshot))
        state.file.verify()
        maintainer.restore(state.maintainer, state.file.path)
        return earlier

    def forget_state(self) -> None:
        """The next result has to be recomputed."""
        self._state = self._inputs = None

    def capture(self, subject: Subject, writer: ViewWriter, maintainer: Maintainer | None, state_number: int) -> Capture:
        """Pass the result to `write`. Raises StoreError and OSError."""
        is_in_file = self._state is not None and self._state.number == state_number
        if subject.inputs is None or is_in_file:
            return Capture(subject, writer.image(), state_number, None)
        assert maintainer is not None, "it has computed the rows from these inputs"
        return Capture(subject, writer.image(), state_number, maintainer.save())

    def write(self, capture: Capture, pacer: Pacer) -> None:
        """Raises NoSpace and DamagedCopy, after which the previous checkpoint remains."""
        subject, state = capture.subject, self._state
        if capture.new_state is not None:
            maintainer, image = capture.new_state
            with closing(image):
                file = self._directory.write_chunks(pacer.paced(image.chunks()))
            state = self._state = _SavedState(capture.state_number, maintainer, file)
        note = _Note(origin=self._origin, result=subject.result)
        others = {}
        if subject.published is not None and subject.published is not capture.rows.snapshot:
            others[_PUBLISHED] = subject.published
        if subject.inputs is None or state is None or state.number != capture.state_number:
            checkpoints.save_view(self._directory, capture.rows, msgspec.msgpack.encode(note), others)
            self._state = None
            return
        note.maintainer = state.maintainer
        for name, snapshot in subject.inputs.items():
            note.layouts[name] = _layout_signature(snapshot.layout, self._used[name])
            others[_INPUT.format(name)] = snapshot
        try:
            checkpoints.save_view(self._directory, capture.rows, msgspec.msgpack.encode(note), others, state.file)
        except NoSpace:
            # The rows alone need less space, and no hard links.
            if not self.exists:
                self.write(Capture(subject._replace(inputs=None), capture.rows, capture.state_number, None), pacer)
            raise

    def remove(self) -> None:
        self.forget_state()
        self._directory.remove_checkpoint()


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()


def _layout_signature(layout: TableLayout, names: Collection[str]) -> str:
    columns = [(name, layout.stored_names.get(name), layout.stored.get(name)) for name in sorted(names)]
    return _digest(repr((key_signature(layout.source), columns)))


def _snapshot(layout: TableLayout, blocks: Sequence[Block]) -> TableSnapshot:
    row_count = sum(block.live_count for block in blocks)
    return TableSnapshot(layout, blocks, TableProgress(offsets={}, record_ends={}, tags={"": 0, "row": row_count}))


def _with_shared_files(blocks: Sequence[Block], current: TableSnapshot) -> list[Block]:
    """Replace the links with the files that the current snapshot still has. A difference then compares only their bitmaps."""
    files = {block.content.identity: block.content for block in current.blocks if isinstance(block.content, BlockFile)}
    shared = []
    for block in blocks:
        assert isinstance(block.content, BlockFile), "it was saved"
        shared.append(replace(block, content=files.get(block.content.identity, block.content)))
    return shared
