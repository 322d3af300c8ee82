"""Detects a subfolder that is missing altogether, which would otherwise look like a request to delete its resources.

Two records show that it should be there: the lock file, which `apply` and `export` write, and git's index.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Collection
from pathlib import Path, PurePosixPath
from typing import Final

from odradek.apply.document import invalid
from odradek.base.path_checks import path_exists
from odradek.toolkit.files.text_file import read_text

LOCK_FILE: Final = "odradek.lock"
_LOCK_BYTES_MAX: Final = 16 << 20
_HEADER: Final = """\
# Written by `odradek apply`. Commit this file.
# --prune deletes nothing while one of these subfolders is missing. To remove a subfolder on purpose, remove its line too.
"""
_GIT_TIMEOUT_S: Final = 30
_SUBMODULE_MODE: Final = "160000"


def locked_subfolders(folder: Path) -> set[str]:
    path = folder / LOCK_FILE
    if not path.is_symlink() and not path_exists(path):
        return set()
    subfolders = set()
    for number, line in enumerate(read_text(path, _LOCK_BYTES_MAX, "lock file").split("\n"), 1):
        if not line.strip() or line.startswith("#"):
            continue
        try:
            subfolder = json.loads(line)
        except ValueError, RecursionError:
            subfolder = None
        if not isinstance(subfolder, str):
            raise invalid(f"{path}:{number}", "expected the path of a subfolder in double quotes")
        subfolders.add(subfolder)
    return subfolders


def lock_text(subfolders: Collection[str]) -> str:
    return _HEADER + "".join(f"{json.dumps(subfolder)}\n" for subfolder in sorted(subfolders))


def lock_subfolders(folder: Path, subfolders: Collection[str]) -> str | None:
    """Add subfolders to the lock file, and return a note if that was needed. A line is never removed."""
    locked = locked_subfolders(folder)
    if locked.issuperset(subfolders):
        return None
    path = folder / LOCK_FILE
    staged = folder / f".{LOCK_FILE}.{os.getpid()}"
    text = lock_text({*locked, *subfolders})
    try:
        with staged.open("x", encoding="utf-8", newline="\n") as file:
            file.write(text)
        staged.replace(path)
    except OSError as error:
        return f"cannot write {path}, so --prune may not notice a missing subfolder: {error.strerror}"
    return f"{path} now lists the subfolders; commit it, so that --prune notices a missing one"


def missing_subfolders(folder: Path, is_definition: Callable[[PurePosixPath], bool]) -> list[str]:
    """Return a sentence for each. `is_definition` selects among the files that git tracks."""
    reasons = dict.fromkeys(_tracked_subfolders(folder, is_definition), "git tracks it")
    reasons |= dict.fromkeys(locked_subfolders(folder), f"{LOCK_FILE} lists it")
    return [f"{folder / name} is missing, but {reason}" for name, reason in sorted(reasons.items()) if not os.path.isdir(folder / name)]


def _tracked_subfolders(folder: Path, is_definition: Callable[[PurePosixPath], bool]) -> set[str]:
    """The index also has the files that a sparse checkout omits. Without git or a repository, the result is empty."""
    resolved = folder.resolve()
    if not any(os.path.exists(directory / ".git") for directory in (resolved, *resolved.parents)):
        return set()
    # A repository's own settings must not start a program.
    command = ["git", "-c", "core.fsmonitor=false", "ls-files", "--stage", "-z"]
    try:
        listing = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=_GIT_TIMEOUT_S, check=True)
    except OSError, subprocess.SubprocessError:
        return set()
    subfolders = set()
    for entry in os.fsdecode(listing.stdout).split("\0")[:-1]:
        attributes, _, name = entry.partition("\t")
        path = PurePosixPath(name)
        if any(part.startswith(".") for part in path.parts):
            continue
        if attributes.startswith(_SUBMODULE_MODE):
            subfolders.add(name)
        elif is_definition(path):
            subfolders.add(str(path.parent))
    return subfolders
