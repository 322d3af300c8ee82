"""Saves and loads the state of a table's copy. A copy is only a cache, so one from another release is rebuilt instead of converted."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any, Final

import msgspec

from odradek import __version__
from odradek.sql.copies.block_files import BlockFile, CopyDirectory
from odradek.sql.copies.blocks import Block
from odradek.sql.copies.table_layout import StoredColumn, key_signature
from odradek.sql.copies.table_snapshot import Progress, TableSnapshot

# Another release may decode a record differently. Raise the number when the files change between two releases.
_HEADER: Final = f"odradek {__version__} table copy 1\n".encode()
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
    # The offset of the last event that is known to end its transaction.
    final_offset: int = -1


class CopyState(msgspec.Struct, kw_only=True):
    """A copy without the definition of its table."""

    key_signature: str
    columns: dict[str, StoredColumn]
    next_number: int
    progress: Progress
    following: Following
    # In a checkpoint, each `Block` is the name, size and checksum of its file, and a map of its other fields.
    blocks: list[Any]


def state_of(snapshot: TableSnapshot, following: Following) -> CopyState:
    return CopyState(
        key_signature=key_signature(snapshot.source),
        columns=snapshot.layout.stored,
        next_number=snapshot.layout.next_number,
        progress=snapshot.progress,
        following=following,
        blocks=list(snapshot.blocks),
    )


def save(directory: CopyDirectory, snapshot: TableSnapshot, following: Following) -> TableSnapshot:
    """Return an equal snapshot whose blocks are all in files. Raises NoSpace and DamagedCopy."""
    files = {block: block.content if isinstance(block.content, BlockFile) else directory.write(block.content) for block in snapshot.blocks}
    state = state_of(snapshot, following)
    state.blocks = [
        (file.path.name, file.size_bytes, file.checksum, {name: getattr(block, name) for name in _BLOCK_FIELDS})
        for block, file in files.items()
    ]
    directory.write_checkpoint(_HEADER + msgspec.msgpack.encode(state), list(files.values()))
    return TableSnapshot(snapshot.layout, [replace(block, content=file) for block, file in files.items()], snapshot.progress)


def load(directory: CopyDirectory) -> CopyState | None:
    """Call this once, before any write. It deletes all files that the result does not use. Raises DamagedCopy."""
    blocks: list[Block] = []
    try:
        data = directory.read_checkpoint()
        if data is None or not data.startswith(_HEADER):
            return None
        state = msgspec.msgpack.decode(data.removeprefix(_HEADER), type=CopyState)
        blocks += [Block(content=BlockFile(directory, *file), **others) for *file, others in state.blocks]
        state.blocks = blocks
        return state
    finally:
        directory.adopt([block.content for block in blocks])
