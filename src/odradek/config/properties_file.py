"""Reads a properties file as UTF-8, and records the line of each setting.

Java reads such files as ISO-8859-1, so comments may have any bytes. `read_otherwise` lists the settings that Java would read differently.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from odradek.base.quick_dataclass import dataclass
from odradek.base.utf8 import decoded_text
from odradek.config.properties import parse_entries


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
    text = decoded_text(data, errors="surrogateescape")
    properties: dict[str, str] = {}
    lines: dict[str, int] = {}
    for entry in parse_entries(text):
        properties[entry.key] = entry.value
        lines[entry.key] = entry.line
    otherwise = [key for key, value in properties.items() if not (key + value).isascii()]
    return PropertiesFile(name, properties, lines, tuple(otherwise))
