"""Finds the segments in a directory for `odradek log dump DIR`, in offset order."""

from __future__ import annotations

import shlex
from collections import Counter
from pathlib import Path
from typing import Final

from odradek.base.path_checks import is_directory, is_regular_file
from odradek.cli.problems import CommandFailed

_SEGMENT_SUFFIX: Final = ".log"
_PARTITIONS_NAMED_MAX: Final = 3


def segments_in(directory: Path) -> tuple[list[Path], str]:
    """Return the segments in a partition directory, and a short summary of its other files (empty if there are none).

    Raises:
        CommandFailed: the directory has no segments.
    """
    files = sorted(directory.iterdir())
    # File names are zero-padded offsets, so name order is log order.
    segments = [path for path in files if path.suffix == _SEGMENT_SUFFIX and is_regular_file(path)]
    if not segments:
        raise _no_segments(directory, files)
    # Count the files that are named after an offset by suffix.
    others = Counter(f"*{path.suffix}" if path.stem.isdecimal() else path.name for path in files if path not in segments)
    return segments, ", ".join(f"{count} {name}" if name.startswith("*") else name for name, count in others.items())


def _no_segments(directory: Path, files: list[Path]) -> CommandFailed:
    partitions = [path for path in files if is_directory(path) and any(path.glob(f"*{_SEGMENT_SUFFIX}"))]
    if not partitions:
        return CommandFailed(f"{directory} contains no segments", help_line="specify a partition directory or a file")
    # Internal topics come last.
    partitions.sort(key=lambda path: path.name.startswith("__"))
    named = ", ".join(path.name for path in partitions[:_PARTITIONS_NAMED_MAX])
    further = len(partitions) - _PARTITIONS_NAMED_MAX
    return CommandFailed(
        f"{directory} contains no segments, but its subdirectories do: {named}{f' and {further} more' if further > 0 else ''}",
        help_line=f"odradek log dump {shlex.quote(str(partitions[0]))}",
    )
