"""Reads a connector configuration from a JSON or properties file.

JSON is either a flat map of settings or the body of `POST /connectors`, with `name` and `config`. The connector name defaults to the file's
stem: `orders.json` defines the connector `orders`.
"""

from __future__ import annotations

import json
from codecs import BOM_UTF8
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from odradek.base.utf8 import NotUtf8, decoded_text
from odradek.cli.problems import CommandFailed
from odradek.config.properties_file import parse_properties_file
from odradek.toolkit.files.text_file import read_bytes

FILE_BYTES_MAX: Final = 4 << 20
NAME: Final = "name"
CLASS: Final = "connector.class"


@final
@dataclass(frozen=True, slots=True)
class ConnectorFile:
    """A connector's name and configuration."""

    name: str
    config: dict[str, str]

    @property
    def connector_class(self) -> str:
        """Raises CommandFailed if `connector.class` is not set."""
        found = self.config.get(CLASS, "").strip()
        if not found:
            raise CommandFailed(f"{self.name} has no {CLASS}", help_line="it selects the connector class; docs/connectors.md lists them")
        return found


def read_connector_file(path: Path) -> ConnectorFile:
    """Raises CommandFailed if the file is unreadable or is not a connector configuration."""
    data = read_bytes(path, FILE_BYTES_MAX, "configuration")
    is_json = path.suffix.lower() == ".json" or data.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"["))
    try:
        read: object = json.loads(decoded_text(data)) if is_json else _properties(path, data)
    except NotUtf8 as error:
        raise CommandFailed(f"{path} cannot be read: {error}") from error
    except (ValueError, RecursionError) as error:
        raise CommandFailed(f"{path} is neither JSON nor properties: {error}") from error
    if not isinstance(read, dict):
        raise CommandFailed(f"{path} contains {type(read).__name__}, but a connector configuration must be an object")
    name, config = read.get(NAME), read.get("config")
    if isinstance(config, dict):
        read, name = config, name or config.get(NAME)
    wrong = next((key for key, value in read.items() if isinstance(value, dict | list)), None)
    if wrong is not None:
        raise CommandFailed(f"{path} has a value for {wrong} that is not a string", help_line="write a list as one comma-separated string")
    settings = {str(key): _text(value) for key, value in read.items() if value is not None}
    if not settings:
        raise CommandFailed(f"{path} has no settings", help_line="was the file saved?")
    return ConnectorFile(str(name or path.stem), settings)


def read_configuration(path: Path) -> dict[str, str]:
    """Read the properties file of a worker or a mirror. Raises ExplainedError if it is unreadable."""
    return _properties(path, read_bytes(path, FILE_BYTES_MAX, "configuration"))


def _properties(path: Path, data: bytes) -> dict[str, str]:
    try:
        return dict(parse_properties_file(str(path), data).properties)
    except ValueError as error:
        raise CommandFailed(f"{path} cannot be read: {error}") from error


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
