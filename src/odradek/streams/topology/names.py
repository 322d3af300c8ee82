"""Names of nodes, stores and topics."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from types import FrameType

from odradek.streams.errors import TopologyError

_VALID_NAME = re.compile(r"[a-zA-Z0-9._-]{1,249}")
_COUNTER = re.compile(r"(?P<prefix>(?:K(?:STREAM|TABLE)-[A-Z-]+|STATE-STORE)-)(?P<number>[0-9]{10})")
_PACKAGE = str(Path(__file__).parent.parent) + os.sep


class NameCounter:
    """Generates the same names as Java's builder, so that the same sequence of calls results in the same internal topics."""

    def __init__(self) -> None:
        self._next = 0

    def node(self, prefix: str, given: str | None = None, suffix: str = "") -> str:
        """Return `given` plus `suffix`, or else a generated name. Both use up a number, so naming a node never renames later ones."""
        self._next += 1
        return f"{prefix}{self._next - 1:010d}" if given is None else checked_name(given) + suffix

    def store(self, prefix: str, given: str | None = None) -> str:
        """Return `given`, which uses up no number, or else a generated store name."""
        return self.node(prefix + "STATE-STORE-") if given is None else checked_name(given)


def generated_number(name: str) -> int:
    """The counter in a generated name, or -1 for a name that the application has chosen."""
    found = _COUNTER.search(name)
    return -1 if found is None else int(found["number"])


def with_number(name: str, number: int) -> str:
    """A generated name with another counter. Any other name is returned unchanged."""
    return _COUNTER.sub(lambda found: f"{found['prefix']}{number:010d}", name, count=1)


def checked_name(name: str) -> str:
    if not isinstance(name, str) or not _VALID_NAME.fullmatch(name) or name in (".", ".."):
        raise TopologyError(f"{name!r} is not a valid name: use 1 to 249 ASCII letters, digits, '.', '_' and '-'")
    return name


def _is_internal(frame: FrameType) -> bool:
    code = frame.f_code
    is_dataclass_constructor = code.co_filename.startswith("<") and code.co_name == "__init__"
    return is_dataclass_constructor or code.co_filename.startswith(_PACKAGE)


def caller_location() -> str:
    """The file and line of the innermost caller outside this package."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and _is_internal(frame):
        frame = frame.f_back
    return "" if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"
