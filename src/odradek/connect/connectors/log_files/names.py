"""Recognizes the names of rotated files, and finds the logs that match a pattern."""

from __future__ import annotations

import os
import re
from itertools import takewhile
from pathlib import Path
from typing import Final

from odradek.base.path_checks import is_regular_file

COMPRESSION: Final = re.compile(r"\.(gz|bz2|xz|zst|lz4|lzo|zip|Z)$")
_STAMP: Final = r"(?:\.(?P<number>\d{1,4})|[-._](?:\d{8}|\d{4}[-._]\d\d[-._]\d\d|\d\d-\d\d-\d{4})(?:[-._T:]?\d)*)"
_ROTATED: Final = re.compile(rf"(?P<stem>.+?){_STAMP}(?P<extension>\.[A-Za-z]+)?")
_WILDCARD: Final = re.compile(r"[*?]|\[.+\]")


def is_pattern(path: str) -> bool:
    return _WILDCARD.search(path) is not None


def uncompressed(name: str) -> str:
    return COMPRESSION.sub("", name)


def rotation_number(name: str, log_name: str) -> int | None:
    """The number of a rotated file of this log: 2 for `app.log.2.gz`, 0 for a dated name, and None for an unrelated file."""
    stem, extension = os.path.splitext(log_name)
    if not name.startswith(stem):
        return None
    plain = uncompressed(name)
    if name != plain == log_name:
        return 0
    for prefix, suffix in ((log_name, ""), (stem, extension)):
        has_both = plain.startswith(prefix) and plain.endswith(suffix)
        if has_both and (stamp := re.fullmatch(_STAMP, plain.removeprefix(prefix).removesuffix(suffix))):
            return int(stamp["number"] or 0)
    return None


def original_path(path: str) -> str | None:
    """The path that a file had before its rotation, if it has the name of a rotated file."""
    folder, name = os.path.split(path)
    found = _ROTATED.fullmatch(uncompressed(name))
    return None if found is None else os.path.join(folder, found["stem"] + (found["extension"] or ""))


def matches(pattern: str, *, follow_symlinks: bool) -> tuple[set[str], set[str]]:
    """The matching files, and the matches that were skipped because a wildcard led through a symbolic link."""
    parts = Path(pattern).parts
    root = Path(*takewhile(lambda part: not is_pattern(part), parts[:-1]))
    real_root = root.resolve()
    wildcards = parts[len(root.parts) :] + (("*",) if parts[-1] == "**" else ())
    files, skipped = set(), set()
    for path in root.glob(os.path.join(*wildcards)):
        if not is_regular_file(path):
            continue
        target = path.resolve()
        if follow_symlinks or target == real_root / path.relative_to(root):
            # Naming a file after its target reads it once, however many links it has.
            files.add(str(root / target.relative_to(real_root) if target.is_relative_to(real_root) else target))
        else:
            skipped.add(str(path))
    return files, skipped
