"""Reads a properties file: detects its encoding and records the line of each setting.

Java reads such files as ISO-8859-1 with `\\uXXXX` escapes, but editors save UTF-8 (sometimes with a byte order mark) or UTF-16. A byte
order mark determines the encoding. Without one, valid UTF-8 is read as UTF-8, because that is what the author saw, and anything else as
ISO-8859-1. `read_otherwise` lists the settings that Java would read differently.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from odradek.base.byte_order_mark import ENCODING_BY_MARK
from odradek.base.quick_dataclass import dataclass
from odradek.config.properties import parse_entries

_JAVA_ENCODING = "iso-8859-1"


@dataclass(frozen=True, slots=True)
class PropertiesFile:
    """A file's values and line numbers by setting name. `name` is the file's display name."""

    name: str = ""
    properties: Mapping[str, str] = field(default_factory=dict)
    lines: Mapping[str, int] = field(default_factory=dict)
    read_otherwise: tuple[str, ...] = ()

    def position_of(self, setting: str, value: str | None) -> str | None:
        """Return the `file:line` that sets `setting` to `value`, or None if the value came from elsewhere."""
        if value is None or self.properties.get(setting) != value:
            return None
        return f"{self.name}:{self.lines[setting]}"


def parse_properties_file(name: str, data: bytes) -> PropertiesFile:
    """Parse the contents of the file called `name`.

    Raises:
        ValueError: the data is not text or not valid properties. The message gives the position.
    """
    text, is_read_otherwise = decoded_text(data)
    properties: dict[str, str] = {}
    lines: dict[str, int] = {}
    for entry in parse_entries(text):
        properties[entry.key] = entry.value
        lines[entry.key] = entry.line
    otherwise = [key for key, value in properties.items() if not (key + value).isascii()] if is_read_otherwise else []
    return PropertiesFile(name, properties, lines, tuple(otherwise))


def decoded_text(data: bytes) -> tuple[str, bool]:
    """Return the decoded text, and whether Java would decode its non-ASCII characters differently.

    Raises:
        ValueError: the data is not text. The message gives the position.
    """
    for mark, encoding in ENCODING_BY_MARK:
        if data.startswith(mark):
            try:
                return data[len(mark) :].decode(encoding), False
            except UnicodeDecodeError as error:
                raise ValueError(
                    f"its byte-order mark indicates {encoding.upper()}, but byte {len(mark) + error.start} is invalid"
                ) from error
    if b"\0" in data:
        line = data.count(b"\n", 0, data.index(b"\0")) + 1
        raise ValueError(f"line {line} has a zero byte, so it is either binary or UTF-16 without a byte-order mark; save it as UTF-8")
    try:
        return data.decode("utf-8"), not data.isascii()
    except UnicodeDecodeError:
        return data.decode(_JAVA_ENCODING), False
