"""A record that was read from a user's file."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, final

from odradek.base.quick_dataclass import dataclass
from odradek.records.record import Header


@final
@dataclass(frozen=True, slots=True)
class InputRecord:
    """A record's bytes, plus its parsed fields if the value is an object. The other parts are set if the input has them."""

    value: bytes | None
    key: bytes | None = None
    fields: Any = None
    headers: Sequence[Header] = ()
    timestamp_ms: int | None = None
    partition: int | None = None
    # Whether the fields are CSV cells, which are all text.
    is_row: bool = False
    # Whether the value is the JSON of typed columns, where bytes are in base64.
    is_frame_row: bool = False
