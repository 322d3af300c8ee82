"""How wide the terminal is. `shutil` knows it too, and brings along every way to compress a file."""

from __future__ import annotations

import os
import sys
from typing import Final

COLUMNS_DEFAULT: Final = 80


def terminal_columns() -> int:
    """What COLUMNS says, or else the terminal; a usual width where there is none."""
    given = os.environ.get("COLUMNS", "")
    if given.isdecimal() and int(given):
        return int(given)
    try:
        # What is at its place may be no file.
        return os.get_terminal_size(sys.__stdout__.fileno() if sys.__stdout__ else 1).columns or COLUMNS_DEFAULT
    except (AttributeError, ValueError, OSError):
        return COLUMNS_DEFAULT
