"""Records how a task's stores are laid out on disk. State with another layout has to be restored from the changelogs.

The record is a file next to the database, because earlier releases cannot read a checkpoint with further fields.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from odradek.streams.backends.database import Database
from odradek.streams.errors import StoreError
from odradek.streams.runtime.internal_topics import report_incompatibility
from odradek.streams.serdes.model_fields import field_paths
from odradek.streams.settings import StreamsSettings
from odradek.streams.stores.store import StoreSpec

_FILE: Final = "layout.json"


@final
class LocalLayout:
    """`stores` are the task's persistent stores."""

    def __init__(self, stores: Sequence[StoreSpec], settings: StreamsSettings, *, is_global: bool) -> None:
        self._stores = stores
        self._settings = settings
        self._is_global = is_global
        self._layouts = {spec.name: layout for spec in stores if (layout := self._layout(spec))}

    def _layout(self, spec: StoreSpec) -> str:
        """A global store is loaded from its input, so a restoration also solves a change of its class."""
        if not self._is_global:
            return spec.local_layout
        return "source bytes" if spec.keeps_source_bytes else spec.local_layout + " ".join(field_paths(spec.value_serde.declared_type))

    def changed_store(self, directory: Path, database: Database) -> str | None:
        """The name of a store whose data has another layout. Raises IncompatibleTopology if a restoration would lose a store."""
        recorded = _read(directory)
        changed = next((spec.name for spec in self._stores if not self._fits(spec, recorded.get(spec.name), database)), None)
        unlogged = [spec.name for spec in self._stores if not spec.logging]
        if changed is not None and unlogged and not self._is_global:
            reason = f"the layout of the store {changed} has changed, and its task's store {unlogged[0]} has no changelog to restore"
            report_incompatibility(f"{reason}; undo that, or reset the application", self._settings)
        return changed

    def _fits(self, spec: StoreSpec, recorded: str | None, database: Database) -> bool:
        if recorded is None and spec.name not in self._layouts:
            return True
        backend = database.backend(spec.name)
        if not backend.scan(b"", None, 1):
            return True
        if recorded is None and self._is_global and field_paths(spec.value_serde.declared_type):
            return False
        # An earlier release writes no record, and leaves ours unchanged.
        return recorded in (None, self._layouts.get(spec.name)) and spec.fits_entries(backend)

    def save(self, directory: Path) -> None:
        """Call this when the directory has no data with another layout. Raises StoreError."""
        if _read(directory) == self._layouts:
            return
        try:
            (directory / _FILE).write_text(json.dumps(self._layouts), encoding="utf-8")
        except OSError as error:
            raise StoreError(f"cannot write {directory / _FILE}: {error}") from error


def _read(directory: Path) -> dict[str, str]:
    """A file that a crash has left incomplete counts as missing."""
    try:
        return dict(json.loads((directory / _FILE).read_bytes()))
    except FileNotFoundError, ValueError:
        return {}
