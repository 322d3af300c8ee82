"""Converters for strings, bytes and numbers, in the formats of Kafka's serializers."""

from __future__ import annotations

import codecs
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final, final

from odradek.connect.converters.json_text import json_text
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import BYTES, OPTIONAL_STRING, Schema, TypeName
from odradek.connect.plugin.settings import NoSettings, setting
from odradek.records.record import Header
from odradek.values.primitives import PRIMITIVES

_OPTIONAL_BYTES: Final = BYTES.as_optional()
_FORMATS: Final = {"boolean": "boolean", "int16": "short", "int32": "int", "int64": "long", "float32": "float", "float64": "double"}


@dataclass(frozen=True, kw_only=True)
class StringSettings:
    """The settings of `org.apache.kafka.connect.storage.StringConverter`."""

    converter_encoding: str = setting("The encoding of the text.", default="UTF-8")


@final
class StringConverter:
    """Converts strings. Other values are written as JSON, whereas Java writes `{a=1}`."""

    settings_class: ClassVar = StringSettings

    def __init__(self, settings: StringSettings) -> None:
        """Raises DataError when Python does not know the encoding."""
        try:
            self._encoding = codecs.lookup(settings.converter_encoding).name
        except LookupError:
            raise DataError(f"converter.encoding={settings.converter_encoding} is not a known encoding") from None

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`. Invalid bytes become the replacement character, as in Java."""
        return (None if data is None else data.decode(self._encoding, "replace")), OPTIONAL_STRING

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        return (value if isinstance(value, str) else json_text(value)).encode(self._encoding, "replace")


@final
class BytesConverter:
    """Passes bytes through unchanged."""

    def __init__(self, settings: NoSettings) -> None:
        pass

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        return data, _OPTIONAL_BYTES

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None or isinstance(value, bytes):
            return value
        raise DataError(f"ByteArrayConverter writes bytes, and this is {type(value).__name__}: set another converter")


class NumberConverter:
    """The base class for big-endian numbers, with one subclass per type."""

    type: TypeName

    def __init__(self, settings: NoSettings) -> None:
        self._encode, self._decode = PRIMITIVES[_FORMATS[self.type]]
        self._schema = Schema(type=self.type, is_optional=True)

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, self._schema
        try:
            return self._decode(data), self._schema
        except ValueError as error:
            raise DataError(f"the data is not a valid {self.type}: {error}") from error

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        try:
            if isinstance(value, bool) is not (self.type == "boolean"):
                raise TypeError("it has a different type")
            return self._encode(value)
        except TypeError as error:
            raise DataError(f"{value!r} is not a valid {self.type}: {error}") from error


class BooleanConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.BooleanConverter`."""

    type = "boolean"


class ShortConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.ShortConverter`."""

    type = "int16"


class IntegerConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.IntegerConverter`."""

    type = "int32"


class LongConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.LongConverter`."""

    type = "int64"


class FloatConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.FloatConverter`."""

    type = "float32"


class DoubleConverter(NumberConverter):
    """`org.apache.kafka.connect.converters.DoubleConverter`."""

    type = "float64"
