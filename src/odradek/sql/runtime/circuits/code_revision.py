"""Identifies the code that computes views, so that no process continues with a state that other code has saved.

A view removes a row by computing it again. If an upgrade corrects `lower('İ')`, the new code would remove a row that the old one has never
added. The release's number is not enough, because a checkout, Python, a library and the time zone rules can all change without it.
"""

from __future__ import annotations

import hashlib
import sys
import zoneinfo
from contextlib import suppress
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Final

import odradek

# The packages with the expressions, the operators and the encodings of their state.
_PACKAGES: Final = ("base", "changes", "sql", "streams/backends", "values")
_LIBRARIES: Final = ("duckdb", "msgspec", "pyarrow", "tzdata")


@cache
def code_revision() -> str:
    """This blocks. Call it early, because an upgrade replaces the files before the old process stops."""
    digest = hashlib.sha256(f"{odradek.__version__} {sys.version}".encode())
    root = Path(odradek.__file__).parent
    for package in _PACKAGES:
        for path in sorted((root / package).rglob("*.py")):
            digest.update(path.read_bytes())
    for library in _LIBRARIES:
        with suppress(metadata.PackageNotFoundError):
            digest.update(f"{library} {metadata.version(library)}".encode())
    for folder in zoneinfo.TZPATH:
        with suppress(OSError):
            digest.update(Path(folder, "tzdata.zi").read_bytes())
    return digest.hexdigest()
