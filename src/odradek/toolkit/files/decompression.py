"""Decompresses input as it is read, in pieces of bounded size. The format is recognized by its first bytes."""

from __future__ import annotations

import io
import re
import zlib
from collections.abc import Iterator
from importlib import import_module
from typing import Final

from odradek.base.errors import InvalidInput

SUFFIXES: Final = ("gz", "gzip", "zst", "zstd", "bz2", "xz", "lz4")
# By the module that reads the format.
_MAGIC: Final = {
    "gzip": rb"\x1f\x8b",
    "zstandard": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",
    "bz2": rb"BZh[1-9](1AY&SY|\x17rE8P\x90)",
    "lzma": rb"\xfd7zXZ\x00",
    "lz4.frame": rb"\x04\x22\x4d\x18",
}
_PIECE_BYTES: Final = 1 << 20
# zstd expands its input at most 32,768 times.
_ZSTD_INPUT_BYTES: Final = 1 << 10


def compression_of(start: bytes) -> str | None:
    return next((module for module, magic in _MAGIC.items() if re.match(magic, start)), None)


def decompressed(file: io.BufferedReader, name: str, compression: str) -> Iterator[bytes]:
    """Raises InvalidInput if the file is damaged or incomplete."""
    module = import_module(compression)
    own_errors = [getattr(module, one) for one in ("LZMAError", "ZstdError") if hasattr(module, one)]
    errors: tuple[type[Exception], ...] = (OSError, EOFError, RuntimeError, zlib.error, *own_errors)
    try:
        if compression == "zstandard":
            yield from filter(None, _zstd_pieces(file))
            return
        with module.open(file, "rb") as stream:
            yield from iter(lambda: stream.read(_PIECE_BYTES), b"")
    except errors as error:
        raise InvalidInput(f"{name} cannot be decompressed: {error}", "check that the file is complete") from error


def _zstd_pieces(file: io.BufferedReader) -> Iterator[bytes]:
    """The library's own stream reader does not report an incomplete file."""
    from zstandard import ZstdDecompressor

    decompressor = ZstdDecompressor()
    frame = decompressor.decompressobj()
    while data := frame.unused_data or file.read1(_ZSTD_INPUT_BYTES):
        frame = decompressor.decompressobj() if frame.eof else frame
        yield frame.decompress(data)
    if not frame.eof:
        raise EOFError("it ends in the middle of a frame")
