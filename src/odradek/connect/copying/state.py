"""The state that a target stores with each copy. Its text is part of the stored format."""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from typing import Final

import msgspec

from odradek.changes.view_description import ViewDescription
from odradek.client.history.core.position import LogPosition
from odradek.connect.copying.shapes import Shape

_FORMAT: Final = "odradek1."
_DECODED_BYTES_MAX: Final = 16 << 20


class KeyedTopic(msgspec.Struct, frozen=True, omit_defaults=True):
    """A topic from which a copy has got rows. A view's records need its `view_key` to be decoded."""

    name: str
    view_key: ViewDescription | None = None


class CopyState(msgspec.Struct, omit_defaults=True):
    """`owner` is the sink's `copy.id`."""

    owner: str
    relation: str
    topic: str
    shape: Shape
    # The copy has applied all records that the topic had at this time, or was empty then.
    caught_up_ms: int
    # By partition, the offset and the history of a `LogPosition`.
    positions: dict[int, tuple[int, str]] = {}
    # Whether it has reached the end of its topic since it last started to read that, and whether it ever has.
    is_complete: bool = False
    is_live: bool = False
    # Whether it may have rows that the relation lacks.
    needs_repair: bool = False
    has_withheld_rows: bool = False
    # Whether the last batch left a row. Such a copy is never empty.
    has_rows: bool = False
    # Whether records were deleted from the topic before the sink had read them.
    has_lost_records: bool = False
    # Whether two record keys in different partitions may be one key of the target. See `spellings`.
    has_key_spellings: bool = False
    # Whether its next repair completes a takeover, which deletes foreign rows too.
    is_taking_over: bool = False
    # For a view, the description of the key columns in `topic`.
    view_key: ViewDescription | None = None
    # The topics that it has left, and the fields of the columns that it has lost, until a repair has removed what remains of them.
    former_topics: tuple[KeyedTopic, ...] = ()
    former_fields: tuple[str, ...] = ()
    # The former fields that only its foreign rows may still have. They are removed together with such a row.
    leftover_fields: tuple[str, ...] = ()

    @property
    def log_positions(self) -> dict[int, LogPosition]:
        return {number: LogPosition.parse(offset, history) for number, (offset, history) in self.positions.items()}

    @property
    def text(self) -> str:
        return _FORMAT + b64encode(zlib.compress(msgspec.json.encode(self), 1)).decode()


def parse_state(text: str | None) -> CopyState | None:
    """None unless a sink of this format has stored it."""
    if text is None or not text.startswith(_FORMAT):
        return None
    stream = zlib.decompressobj()
    try:
        data = stream.decompress(b64decode(text.removeprefix(_FORMAT), validate=True), _DECODED_BYTES_MAX)
        return msgspec.json.decode(data, type=CopyState) if stream.eof else None
    except ValueError, zlib.error:
        return None
