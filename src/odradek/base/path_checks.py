"""Tests whether a path exists, without taking an error for its absence.

`Path.exists`, `is_file` and `is_dir` return False for every error, such as a denied permission or a failing disk. A caller would then
treat stored offsets, secrets or a formatted directory as missing, and start from scratch. These functions raise such an error.
"""

from __future__ import annotations

import os
import stat


def path_exists(path: os.PathLike[str]) -> bool:
    """Raises OSError if the answer is unknown."""
    return _mode_of(path) is not None


def is_regular_file(path: os.PathLike[str]) -> bool:
    """Raises OSError if the answer is unknown."""
    mode = _mode_of(path)
    return mode is not None and stat.S_ISREG(mode)


def is_directory(path: os.PathLike[str]) -> bool:
    """Raises OSError if the answer is unknown."""
    mode = _mode_of(path)
    return mode is not None and stat.S_ISDIR(mode)


def _mode_of(path: os.PathLike[str]) -> int | None:
    """None if nothing has that path. No file's name has a NUL character, for which `os.stat` raises ValueError."""
    try:
        return os.stat(path).st_mode
    except FileNotFoundError, NotADirectoryError, ValueError:
        return None
