"""Finds the terminal width without `shutil`, which imports all the compression modules."""

from __future__ import annotations

import os
import sys
from typing import Final

COLUMNS_DEFAULT: Final = 80


def terminal_columns() -> int:
    """Return the width from COLUMNS, or else from the terminal, or else the default."""
    given = os.environ.get("COLUMNS", "")
    if given.isdecimal() and int(given):
        return int(given)
    try:
        # `sys.stdout` may have been replaced by an object that is not a file.
        return os.get_terminal_size(sys.__stdout__.fileno() if sys.__stdout__ else 1).columns or COLUMNS_DEFAULT
    except AttributeError, ValueError, OSError:
        return COLUMNS_DEFAULT
