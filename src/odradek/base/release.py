"""Identifies this release beyond `odradek.__version__`: its commit, and the format of the data that it stores."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

# Raise this when a release stores something that the previous one cannot read, and add it to docs/upgrade.md.
DATA_FORMAT: Final = 11
UNKNOWN_COMMIT: Final = "unknown"


def commit_of(package: Path) -> str:
    """The commit of the `odradek` package in this directory, with `-dirty` if its checkout has changes.

    `git archive` and setup.py replace the placeholder in `commit.txt`. setup.py runs this file alone, so it must not import Odradek.
    """
    recorded = (package / "commit.txt").read_text(encoding="ascii").strip()
    if not recorded.startswith("$"):
        return recorded
    checkout = package.parent.parent
    # Otherwise git would report the commit of an enclosing project.
    if not (checkout / ".git").exists():
        return UNKNOWN_COMMIT
    command = ["git", "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]
    try:
        return subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return UNKNOWN_COMMIT
