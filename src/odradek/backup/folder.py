"""A backup's folder is created on first use, but an unmounted volume must never be replaced by an empty folder.

Suppose the backup is at /mnt/backups, and the machine restarts without that volume. The mount point is then an empty folder on the disk
that has the data. The cluster knows that it has stored points at that URL, so the service waits until the cluster's subfolder is back.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, final

from odradek.backup.names import history_name
from odradek.buckets.bucket import Bucket, StoredObject
from odradek.storage.tiered.store import StoreRefused

OWNER_ONLY: Final = 0o700


@final
class BackupFolder:
    """The `Bucket` of a writer, for a `bucket` whose objects are the files under `directory`."""

    def __init__(self, bucket: Bucket, directory: Path) -> None:
        self._bucket = bucket
        self._directory = directory
        self._is_new = False

    def prepare(self, cluster_id: str, has_points: bool) -> None:
        """Create the folder, unless the cluster has stored points in it. Raises StoreRefused."""
        self._is_new = not has_points
        if has_points:
            self._require(self._subfolder(history_name(cluster_id, 0)))
        else:
            _create(self._directory)

    def put(self, name: str, chunks: Iterator[bytes], size: int) -> None:
        # Not in `prepare`, because a rehearsal must leave no trace in the original's folder.
        if self._is_new:
            _create(self._subfolder(name))
            self._is_new = False
        self._require(self._subfolder(name))
        self._bucket.put(name, chunks, size)

    def size(self, name: str) -> int:
        return self._bucket.size(name)

    def read(self, name: str, start: int, end: int) -> bytes | memoryview:
        return self._bucket.read(name, start, end)

    def stream(self, name: str, start: int, end: int) -> Iterator[bytes | memoryview]:
        return self._bucket.stream(name, start, end)

    def delete(self, names: Sequence[str]) -> None:
        self._bucket.delete(names)

    def objects(self) -> Iterator[StoredObject]:
        return self._bucket.objects()

    def _subfolder(self, name: str) -> Path:
        return self._directory / name.partition("/")[0]

    def _require(self, subfolder: Path) -> None:
        try:
            subfolder.stat()
        except OSError as error:
            raise StoreRefused(
                f"the backup's folder {subfolder} is not available on this machine ({error.strerror}); mount its volume, or if it is "
                f"lost, start a new copy with `odradek backup forget {shlex.quote(str(self._directory))} --force`"
            ) from error


def _create(folder: Path) -> None:
    try:
        folder.mkdir(OWNER_ONLY, parents=True, exist_ok=True)
    except OSError as error:
        raise StoreRefused(f"cannot create the backup's folder {error.filename}: {error.strerror}") from error
