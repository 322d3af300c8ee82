"""The journal in each log directory, which makes a migration repeatable and reversible. It is written before any other change."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

from odradek.migration.findings import MigrationFailed
from odradek.storage.files.filesystem import FileSystem

JOURNAL: Final = "zookeeper-migration.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class Journal:
    """`meta_properties` is the original file, or None for a new directory. `logs_given_ids` had no partition.metadata.

    `metadata_directory` holds the node's metadata log, which shows whether the node has run since the migration. `was_clean` describes the
    old broker's shutdown. A node removes the clean shutdown marker when it starts, even if it then finds no quorum.
    """

    meta_properties: str | None
    logs_given_ids: list[str]
    metadata_directory: str
    was_clean: bool = False


def read_journal(filesystem: FileSystem, directory: str) -> Journal | None:
    """Return the journal, or None if no migration has touched the directory.

    Raises:
        MigrationFailed: the file is corrupt.
    """
    path = f"{directory}/{JOURNAL}"
    try:
        return Journal(**json.loads(filesystem.read_bytes(path)))
    except FileNotFoundError:
        return None
    except (TypeError, ValueError) as error:
        raise MigrationFailed(f"{path} is corrupt: {error}") from error


def write_journal(filesystem: FileSystem, directory: str, journal: Journal) -> None:
    """Replace the journal durably."""
    filesystem.replace(f"{directory}/{JOURNAL}", json.dumps(asdict(journal), indent=1).encode(), sync=True)
