"""Saves and loads the state of a table's copy or of a view. It is only a cache, so that of another release is rebuilt, not converted."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import fields, replace
from functools import cache, partial
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from odradek import __version__
from odradek.sql.engines.columnar.arrays import concatenated
from odradek.sql.engines.columnar.block_files import BlockFile, CopyDirectory
from odradek.sql.engines.columnar.blocks import Block, key_order, new_blocks
from odradek.sql.engines.columnar.index_upkeep import IndexUpkeep
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.engines.columnar.table_index import TableIndex
from odradek.sql.engines.columnar.table_layout import StoredColumn, TableLayout, key_signature
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.views.indexes import IndexColumns

# Another release may decode a record differently. Raise the number when the files change between two releases.
_HEADER: Final = f"odradek {__version__} table copy 2\n".encode()
_VIEW_HEADER: Final = f"odradek {__version__} view 2\n".encode()
_BLOCK_FIELDS: Final = [field.name for field in fields(Block) if field.name != "content"]


class Following(msgspec.Struct, kw_only=True):
    """How a copy relates to its topic's log. The maps are by partition."""

    log_starts: dict[int, int]
    # The offset and the history of a `LogPosition`. It reaches at least as far as the applied records.
    histories: dict[int, tuple[int, str]]
    # The offsets up to which no delete was missed, and the number of records that were applied after them.
    complete_offsets: dict[int, int]
    record_counts: dict[int, int] = {}
    # When the log had no records after those offsets, or when the first pass started, and delete.retention.ms at that time.
    complete_ms: int
    tombstone_ms: int
    is_first_pass: bool = True


class IndexState(msgspec.Struct):
    columns: IndexColumns
    signature: str
    blocks: list[Any]
    is_leased: bool = False


class CopyState(msgspec.Struct, kw_only=True):
    """A copy without the definition of its table."""

    key_signature: str
    columns: dict[str, StoredColumn]
    next_number: int
    progress: Progress
    following: Following
    # In a checkpoint, each `Block` is the name, size and checksum of its file, and a map of its other fields.
    blocks: list[Any]
    indexes: list[IndexState] = []


class OtherRows(msgspec.Struct):
    blocks: list[Any]


class ViewState(msgspec.Struct, kw_only=True):
    """The rows of a view. Its circuit adds a note, further snapshots by name, and a file, which is listed like that of a block."""

    types: list[str]
    next_serial: int
    hidden_count: int
    note: bytes
    blocks: list[Any]
    indexes: list[IndexState]
    others: dict[str, OtherRows]
    attachment: Any


class ViewImage(NamedTuple):
    """The rows of a view at one time."""

    snapshot: TableSnapshot
    types: list[str]
    next_serial: int
    hidden_count: int


_State = TypeVar("_State", CopyState, ViewState)


def state_of(snapshot: TableSnapshot, following: Following) -> CopyState:
    return CopyState(
        key_signature=key_signature(snapshot.source),
        columns=snapshot.layout.stored,
        next_number=snapshot.layout.next_number,
        progress=snapshot.progress,
        following=following,
        blocks=list(snapshot.blocks),
        indexes=_index_states(snapshot),
    )


def snapshot_of(state: CopyState, layout: TableLayout, upkeep: IndexUpkeep | None = None) -> TableSnapshot:
    """Its writer drops the indexes whose columns differ in this layout."""
    return TableSnapshot(layout, state.blocks, state.progress, indexes_of(state, upkeep))


def indexes_of(state: CopyState | ViewState, upkeep: IndexUpkeep | None) -> dict[IndexColumns, TableIndex]:
    for index in state.indexes:
        if index.is_leased and upkeep is not None:
            upkeep.await_lease(index.columns)
    return {index.columns: TableIndex(index.columns, index.signature, index.blocks) for index in state.indexes}


def _index_states(snapshot: TableSnapshot) -> list[IndexState]:
    requests = snapshot.index_requests
    return [
        IndexState(columns, index.signature, list(index.blocks), requests is not None and requests.is_leased(columns))
        for columns, index in snapshot.indexes.items()
    ]


def save(directory: CopyDirectory, snapshot: TableSnapshot, following: Following) -> TableSnapshot:
    """Return an equal snapshot whose blocks are all in files, without the indexes that do not fit. Raises NoSpace and DamagedCopy."""
    saved = _saved(directory, snapshot, _in_files(directory, snapshot.blocks, is_index=False))
    _write(directory, _HEADER, state_of(saved, following))
    return saved


def save_view(
    directory: CopyDirectory, image: ViewImage, note: bytes, others: Mapping[str, TableSnapshot], attachment: BlockFile | None = None
) -> None:
    """Of the other snapshots, which can be those of other directories, this saves only the rows. Raises NoSpace and DamagedCopy."""
    saved = _saved(directory, image.snapshot, _in_few_files(directory, image.snapshot))
    state = ViewState(
        types=image.types,
        next_serial=image.next_serial,
        hidden_count=image.hidden_count,
        note=note,
        blocks=list(saved.blocks),
        indexes=_index_states(saved),
        others={name: OtherRows(_in_few_files(directory, snapshot)) for name, snapshot in others.items()},
        attachment=attachment,
    )
    _write(directory, _VIEW_HEADER, state)


def _in_few_files(directory: CopyDirectory, snapshot: TableSnapshot) -> list[Block]:
    """Each file costs a page of the disk and a flush, so the blocks that are in memory share one."""
    layout, blocks, in_memory = snapshot.layout, [], []
    for block in snapshot.blocks:
        if isinstance(block.content, BlockFile):
            blocks.append(replace(block, content=directory.own(block.content)))
        else:
            in_memory.append(block.only_live(layout.select(block.read(), layout.schema.names)))
    if in_memory:
        rows = concatenated(in_memory)
        blocks += new_blocks(rows, key_order(rows), 0, directory.write)
    return blocks


def _saved(directory: CopyDirectory, snapshot: TableSnapshot, blocks: Sequence[Block]) -> TableSnapshot:
    indexes = {}
    for columns, index in snapshot.indexes.items():
        try:
            indexes[columns] = index.with_blocks(_in_files(directory, index.blocks, is_index=True))
        except NoSpace as error:
            if snapshot.index_requests is not None:
                snapshot.index_requests.discard(columns, error)
    return TableSnapshot(snapshot.layout, blocks, snapshot.progress, indexes, snapshot.index_requests)


def _write(directory: CopyDirectory, header: bytes, state: CopyState | ViewState) -> None:
    files = _files_of(state)
    for part in _parts_of(state):
        part.blocks = list(map(_listed, part.blocks))
    if isinstance(state, ViewState) and state.attachment is not None:
        state.attachment = state.attachment.path.name, state.attachment.size_bytes, state.attachment.checksum
    directory.write_checkpoint(header + msgspec.msgpack.encode(state), files)


def _in_files(directory: CopyDirectory, blocks: Sequence[Block], *, is_index: bool) -> list[Block]:
    return [
        block if isinstance(block.content, BlockFile) else replace(block, content=directory.write(block.read(), is_index=is_index))
        for block in blocks
    ]


def _parts_of(state: CopyState | ViewState) -> list[CopyState | ViewState | IndexState | OtherRows]:
    others = state.others.values() if isinstance(state, ViewState) else ()
    return [state, *state.indexes, *others]


def _files_of(state: CopyState | ViewState) -> list[BlockFile]:
    files = [block.content for part in _parts_of(state) for block in part.blocks]
    if isinstance(state, ViewState) and state.attachment is not None:
        files.append(state.attachment)
    return files


def _listed(block: Block) -> tuple[str, int, int, dict[str, Any]]:
    file = block.content
    assert isinstance(file, BlockFile)
    return file.path.name, file.size_bytes, file.checksum, {name: getattr(block, name) for name in _BLOCK_FIELDS}


def load(directory: CopyDirectory) -> CopyState | None:
    """Call this once, before any write. It deletes all files that the result does not use. Raises DamagedCopy."""
    return _load(directory, _HEADER, CopyState)


def load_view(directory: CopyDirectory) -> ViewState | None:
    """Like `load`."""
    return _load(directory, _VIEW_HEADER, ViewState)


def _load(directory: CopyDirectory, header: bytes, state_type: type[_State]) -> _State | None:
    files: list[BlockFile] = []
    try:
        data = directory.read_checkpoint()
        if data is None or not data.startswith(header):
            return None
        state = msgspec.msgpack.decode(data.removeprefix(header), type=state_type)
        # Two snapshots can share a file, which only one object may delete.
        file_of = cache(partial(BlockFile, directory))
        for part in _parts_of(state):
            part.blocks = [Block(content=file_of(*file), **others) for *file, others in part.blocks]
        if isinstance(state, ViewState) and state.attachment is not None:
            state.attachment = file_of(*state.attachment)
        files = _files_of(state)
        return state
    finally:
        directory.adopt(files)
