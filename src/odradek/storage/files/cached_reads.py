"""Reads from a file, optionally only from the page cache, so that the event loop never waits for the disk. Compiled by mypyc."""

from __future__ import annotations

from odradek.storage.errors import NotInMemory
from odradek.storage.files.filesystem import File
from odradek.storage.files.page_cache import ColdPages


def read_part(file: File, size: int, position: int, never_waits: bool) -> bytes:
    """Read like `file.pread`.

    Raises:
        NotInMemory: `never_waits` is set and the data is not in the page cache.
    """
    if not never_waits:
        return file.pread(size, position)
    data = file.pread_cached(size, position)
    while data is not None and len(data) < size:
        # A short read means either the end of the file or the end of the cached pages.
        more = file.pread_cached(size - len(data), position + len(data))
        if more == b"":
            return data
        data = None if more is None else data + more
    if data is None:
        raise NotInMemory(ColdPages(file, position, size))
    return data
