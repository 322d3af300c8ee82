"""The converter interfaces. An instance converts the keys or the values of many topics, one record per call, and is used by one thread."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from odradek.connect.data.schema import Schema
from odradek.records.record import Header


class Converter(Protocol):
    """Converts record keys or values."""

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """Return the value and its schema, which is None for a schemaless value. Raises DataError if the bytes are invalid."""
        ...

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """Return the bytes, or None for a tombstone. Raises DataError if the value cannot be serialized."""
        ...


class HeaderConverter(Protocol):
    """Converts header values."""

    def read(self, topic: str, name: str, data: bytes | None) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        ...

    def write(self, topic: str, name: str, value: Any, schema: Schema | None) -> bytes | None:
        """See `Converter.write`."""
        ...


class AsHeaderConverter:
    """Adapts a `Converter` to the `HeaderConverter` interface."""

    def __init__(self, converter: Converter) -> None:
        self._converter = converter

    def read(self, topic: str, name: str, data: bytes | None) -> tuple[Any, Schema | None]:
        return self._converter.read(topic, data, ())

    def write(self, topic: str, name: str, value: Any, schema: Schema | None) -> bytes | None:
        return self._converter.write(topic, value, schema, [])
