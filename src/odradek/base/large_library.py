"""Imports large, rarely needed libraries on first use, even if clients hold every file descriptor by then.

A busy node preloads everything else that a request can need (`broker.late_imports`). For these libraries it reserves a few descriptors
instead, and releases them during the import.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from importlib import import_module
from threading import RLock
from types import ModuleType
from typing import Final, final

# An import opens one file at a time, but other threads may take some of the released descriptors.
KEPT_COUNT: Final = 4

_kept: Final[list[int]] = []
_loading: Final = RLock()


@final
class LargeLibrary:
    """A proxy for the module `name`, which it imports on the first attribute access."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> object:
        found = getattr(_imported(self._name), attribute)
        setattr(self, attribute, found)
        return found


def keep_descriptors() -> None:
    """Reserve descriptors for later imports.

    Raises:
        OSError: not enough descriptors are available.
    """
    with _loading:
        while len(_kept) < KEPT_COUNT:
            _kept.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))


def _imported(name: str) -> ModuleType:
    with _loading:
        if name in sys.modules or not _kept:
            return import_module(name)
        while _kept:
            os.close(_kept.pop())
        try:
            return import_module(name)
        finally:
            with suppress(OSError):
                keep_descriptors()
