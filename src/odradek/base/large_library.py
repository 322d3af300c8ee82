"""Libraries of megabytes that few clients need: loaded at their first use, also when clients hold every file descriptor by then.

All else that a request can need a busy node loads ahead (`broker.late_imports`). For these it keeps descriptors instead, and lets go of
them for as long as the import takes.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from importlib import import_module
from threading import RLock
from types import ModuleType
from typing import Final, final

# An import has one file open at a time; other threads may take some meanwhile.
KEPT_COUNT: Final = 4

_kept: Final[list[int]] = []
_loading: Final = RLock()


@final
class LargeLibrary:
    """Stands for the module `name`, which the first look for something in it imports."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> object:
        found = getattr(_imported(self._name), attribute)
        setattr(self, attribute, found)
        return found


def keep_descriptors() -> None:
    """Have some for the imports that may come.

    Raises:
        OSError: there are not enough now.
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
