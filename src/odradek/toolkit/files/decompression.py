"""Decompresses input as it is read, in pieces of bounded size. The format is chosen by the file's extension."""

from __future__ import annotations

import io
import zlib
from collections.abc import Iterator
from importlib import import_module
from pathlib import PurePath
from typing import Final

from odradek.base.errors import InvalidInput

# The module that reads each format, by the extension.
MODULE_BY_SUFFIX: Final = {
    "gz": "gzip", "gzip": "gzip", "zst": "zstandard", "zstd": "zstandard", "bz2": "bz2", "xz": "lzma", "lz4": "lz4.frame",
}  # fmt: skip
_PIECE_BYTES: Final = 1 << 20
# zstd expands its input at most 32,768 times.
_ZSTD_INPUT_BYTES: Final = 1 << 10


def compression_of(name: str) -> str | None:
    return MODULE_BY_SUFFIX.get(PurePath(name).suffix.lower().removeprefix("."))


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
        remedy = "check that the file is complete, and that its extension names its compression"
        raise InvalidInput(f"{name} cannot be decompressed: {error}", remedy) from error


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
