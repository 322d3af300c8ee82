"""Starts Odradek's helper processes and sets them up."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

# On a scale to 1000. It makes the OOM killer choose a helper before its parent.
HELPER_OOM_SCORE: Final = 500


def own_program(module: str, *arguments: str) -> list[str]:
    """Return the command that runs `module` with this process's interpreter and libraries.

    Python searches the working directory first, where a file such as `queue.py` would shadow a module. The child searches it only if this
    process does.
    """
    try:
        is_here = not {"", os.getcwd()}.isdisjoint(sys.path)
    except FileNotFoundError:  # a deleted directory cannot shadow anything
        is_here = True
    return [sys.executable, *([] if is_here else ["-P"]), "-m", module, *arguments]


def become_helper() -> None:
    """Ignore stop signals, so that the parent decides when this process exits, and be the first choice of the OOM killer."""
    # A terminal and systemd signal the parent and its children together.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(str(HELPER_OOM_SCORE))
