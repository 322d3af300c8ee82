"""The interface of a task's persistent storage."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Protocol

from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import Backend


class CorruptDatabase(StoreError):
    """The files are damaged. The state has to be restored from the changelogs."""


class Database(Protocol):
    """All stores of one task, and a checkpoint that describes them. A failure raises StoreError.

    Reads see earlier writes, but only `commit` makes them durable, atomically with the checkpoint. A crash therefore leaves the state
    of some commit: the latest, or after a power loss possibly an earlier one.
    """

    @property
    def uncommitted_bytes(self) -> int:
        """The memory that a commit would release."""

    @property
    def is_corrupt(self) -> bool:
        """Whether an operation has raised CorruptDatabase."""

    @property
    def is_commit_wasteful(self) -> bool:
        """Whether a commit now would rewrite much that further loading will rewrite again."""

    @property
    def snapshots(self) -> Snapshots | None:
        """Readers of the committed data, if the database was opened for them."""

    def start_loading(self) -> None:
        """Expect many writes and few reads until the next commit."""

    def backend(self, store: str) -> Backend:
        """The storage of one of the stores that the database was opened with."""

    def checkpoint(self) -> bytes | None:
        """The checkpoint of the last commit."""

    def commit(self, checkpoint: bytes) -> None:
        """Make all writes durable."""

    def rollback(self) -> None:
        """Discard the writes since the last commit."""

    def close(self) -> None:
        """Discard the writes since the last commit, and close the files."""


class OpenDatabase(Protocol):
    """Opens or creates the database in a directory that the caller has locked."""

    def __call__(self, directory: Path, stores: Collection[str], /) -> Database: ...
