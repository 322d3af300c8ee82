"""Reads from a file, optionally only from the page cache, so that the event loop never waits for the disk. Compiled by mypyc."""

from __future__ import annotations

from odradek.storage.errors import NotInMemory
from odradek.storage.files.filesystem import File
from odradek.storage.files.page_cache import ColdPages


def read_part(file: File, size: int, position: int, never_waits: bool) -> bytes:
    """As `file.pread`.

    Raises:
        NotInMemory: only with `never_waits`, where the disk would have to be waited for.
    """
    if not never_waits:
        return file.pread(size, position)
    data = file.pread_cached(size, position)
    while data is not None and len(data) < size:
        # The file ends here, or what is in memory of it.
        more = file.pread_cached(size - len(data), position + len(data))
        if more == b"":
            return data
        data = None if more is None else data + more
    if data is None:
        raise NotInMemory(ColdPages(file, position, size))
    return data
