"""A pyiceberg `FileIO` that flushes each local file to disk when it is closed.

The catalog commits durably, but pyiceberg leaves data files, manifests and table metadata in the page cache. After a power loss the
catalog would point to empty files, and the table could be neither read nor continued. An object store needs nothing: an upload is durable
when it completes.
"""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Final, final

from pyiceberg.io import FileIO, InputFile, OutputFile, OutputStream
from pyiceberg.typedef import EMPTY_DICT, Properties

from odradek.base.path_checks import path_exists
from odradek.tables.catalog import LOCAL_SCHEME
from odradek.tables.durable_files import fsync_path, make_directories
from odradek.tables.profile_file_io import ProfileFileIO

# The catalog property that selects this implementation.
DURABLE_IO_PROPERTIES: Final = {"py-io-impl": f"{__name__}.DurableFileIO"}


@final
class DurableFileIO(FileIO):  # type: ignore[misc]
    """Writes local files itself and leaves everything else to pyiceberg's Arrow implementation."""

    def __init__(self, properties: Properties = EMPTY_DICT) -> None:
        super().__init__(properties)
        self.arrow = ProfileFileIO(properties)

    def new_input(self, location: str) -> InputFile:
        return self.arrow.new_input(location)

    def new_output(self, location: str) -> OutputFile:
        scheme, _, path = self.arrow.parse_location(location)
        if f"{scheme}://" != LOCAL_SCHEME:
            return self.arrow.new_output(location)
        return _DurableOutputFile(Path(path), self.arrow.new_input(location))

    def delete(self, location: str | InputFile | OutputFile) -> None:
        self.arrow.delete(location if isinstance(location, str) else location.location)


@final
class _DurableOutputFile(OutputFile):  # type: ignore[misc]
    def __init__(self, path: Path, as_input: InputFile) -> None:
        super().__init__(as_input.location)
        self._path = path
        self._as_input = as_input

    def __len__(self) -> int:
        return self._path.stat().st_size

    def exists(self) -> bool:
        return path_exists(self._path)

    def to_input_file(self) -> InputFile:
        return self._as_input

    def create(self, overwrite: bool = False) -> OutputStream:
        make_directories(self._path.parent)
        return _DurableStream(self._path, "w" if overwrite else "x")


@final
class _DurableStream(io.BufferedWriter):
    def __init__(self, path: Path, mode: str) -> None:
        super().__init__(io.FileIO(path, mode))
        self._path = path

    def close(self) -> None:
        if self.closed:
            return
        try:
            self.flush()
            os.fsync(self.fileno())
            fsync_path(self._path.parent)
        finally:
            super().close()
