"""Reads the server.properties of an old broker."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from pathlib import Path

from odradek.cli.problems import CommandFailed
from odradek.config.properties_file import parse_properties_file


def read_broker_file(path: Path) -> Mapping[str, str]:
    """Read the file as ISO-8859-1, like the broker, so that passwords, keys and principals with other characters keep their values.

    Raises:
        CommandFailed: it is not a properties file.
        OSError: it cannot be read.
    """
    data = path.read_bytes().removeprefix(codecs.BOM_UTF8).decode("iso-8859-1").encode()
    try:
        return parse_properties_file(str(path), data).properties
    except ValueError as error:
        raise CommandFailed(f"{path} is not a properties file: {error}") from error
