"""The offsets file of a standalone worker.

A transaction cannot include a file, so the file of a new worker has only the name of a topic, which has the offsets. The name is random,
because standalone workers on different machines often run connectors with the same name. The file of an at-least-once worker has the
offsets themselves: each line is a JSON array of connector, partition and offset.

The first line is a JSON object with the revision of the defaults that the worker's connectors get; see `core.upgrades`. A file from
before release 0.8 lacks that line.
"""

from __future__ import annotations

import json
import secrets
from pathlib import Path
from typing import Any, Final

from odradek.base.errors import StartRefused
from odradek.base.json_value import compact_json
from odradek.base.path_checks import path_exists
from odradek.connect.core.configs import DEFAULTS_REVISION
from odradek.connect.core.source_offsets import SourceOffsets
from odradek.connect.core.worker_settings import EXACTLY_ONCE_SUPPORT, WorkerSettings
from odradek.storage.files.filesystem import RealFileSystem

TOPIC_PREFIX: Final = "connect-standalone-"
_TOPIC: Final = "offsets_topic"
_REVISION: Final = "defaults_revision"
_REVISION_WITHOUT_HEADER: Final = 1


def offsets_topic(path: Path | None, settings: WorkerSettings) -> str | None:
    """The topic that the file names, or a new name for `save_topic`. None if the worker has no topic. Raises StartRefused."""
    if path is not None:
        if (header := _header(path)) is None:
            is_wanted = settings.exactly_once_source_support is None or settings.is_exactly_once
            return TOPIC_PREFIX + secrets.token_hex(8) if is_wanted else None
        if _TOPIC in header:
            return str(header[_TOPIC])
    if settings.is_exactly_once:
        raise StartRefused(
            f"{EXACTLY_ONCE_SUPPORT}=enabled needs offsets in a topic, which only a new standalone worker has: choose a new file in "
            "offset.storage.file.filename, and copy each source's offsets with GET and PATCH /connectors/NAME/offsets"
        )
    return None


def defaults_revision(path: Path | None) -> int:
    """The revision of the release that has first started the worker. Raises StartRefused."""
    header = None if path is None else _header(path)
    return int((header or {}).get(_REVISION, DEFAULTS_REVISION))


def _header(path: Path) -> dict[str, Any] | None:
    """None if the file does not exist. Raises StartRefused."""
    try:
        if not path_exists(path):
            return None
        first_line = path.read_bytes().partition(b"\n")[0]
        if not first_line.startswith(b"{"):
            return {_REVISION: _REVISION_WITHOUT_HEADER}
        header: dict[str, Any] = json.loads(first_line)
        if _TOPIC not in header and not isinstance(header.get(_REVISION), int):
            raise ValueError(f"it has no {_TOPIC}")
    except (OSError, ValueError) as error:
        raise _foreign_file(path, error) from error
    return header


def save_topic(path: Path, topic: str) -> None:
    """Create the file of a new worker, so that it survives a power loss. Raises StartRefused."""
    try:
        if not path_exists(path):
            header = compact_json({_TOPIC: topic, _REVISION: DEFAULTS_REVISION})
            RealFileSystem().replace(str(path.absolute()), header + b"\n", sync=True)
    except OSError as error:
        raise StartRefused(f"cannot create {path}: {error.strerror}; choose another file in offset.storage.file.filename") from error


def load_offsets(path: Path, offsets: SourceOffsets) -> None:
    """Raises StartRefused if the file exists but cannot be read."""
    try:
        if not path_exists(path):
            return
        lines = path.read_bytes().splitlines()
        has_header = bool(lines) and lines[0].startswith(b"{")
        for line in filter(None, lines[1:] if has_header else lines):
            connector, partition, offset = json.loads(line)
            offsets.replay(*offsets.record(connector, partition, offset))
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise _foreign_file(path, error) from error


def save_offsets(path: Path, offsets: SourceOffsets, revision: int) -> None:
    lines = [compact_json([name, *entry]) for name in offsets.by_connector for entry in offsets.of(name)]
    if revision != _REVISION_WITHOUT_HEADER:
        lines.insert(0, compact_json({_REVISION: revision}))
    beside = path.with_name(f"{path.name}.new")
    beside.write_bytes(b"".join(line + b"\n" for line in lines))
    beside.replace(path)


def _foreign_file(path: Path, error: Exception) -> StartRefused:
    return StartRefused(
        f"{path} is not an offsets file of this worker: {error}. A Java worker's offsets file has a different format; "
        "specify another file in offset.storage.file.filename"
    )
