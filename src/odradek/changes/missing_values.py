"""The *missing value* of a column: the constant that a table's rows got when the column was added, without any event.

An event whose schema lacks the column has that value. The default in a schema cannot serve, because SET DEFAULT changes it.
"""

from __future__ import annotations

import msgspec


class MissingValue(msgspec.Struct, frozen=True, array_like=True):
    """An Avro schema, and the value in Avro's binary encoding. Catalogs and the plans of views store its `text`."""

    schema: str
    data: bytes

    @classmethod
    def parse(cls, text: str) -> MissingValue:
        """Raises ValueError."""
        return msgspec.json.decode(text, type=cls)

    @property
    def text(self) -> str:
        return msgspec.json.encode(self).decode()
