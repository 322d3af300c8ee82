"""LZ4 frames compatible with Kafka's Java code (`Lz4BlockOutputStream.java`, `Lz4BlockInputStream.java`).

A frame is a descriptor, independent blocks and an end mark. The writer uses 64 KiB blocks and only the descriptor checksum. The reader
accepts any block size and block checksums. As in Java, it accepts a content size and content checksum without verifying them. It rejects
dependent blocks, which no Java consumer could read, and ignores data after the end mark.

The framing does not use a library for two reasons: the wrong descriptor checksum of magic 0 writers must be tolerated, and the output size
must be bounded during decompression.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final

import lz4.block  # type: ignore[import-untyped]
from librt.strings import read_i32_le
from xxhash import xxh32_intdigest as xxh32

from odradek.base.errors import CorruptRecords, TooMuchToOpen

_MAGIC: Final = b"\x04\x22\x4d\x18"
# Version 1, independent blocks, no checksums; blocks of 64 KiB; and the checksum of these two bytes.
_DESCRIPTOR: Final = b"\x60\x40\x82"
_BLOCK_SIZE: Final = 1 << 16
# The start of the frames that Java clients and Odradek write.
_USUAL_FRONT: Final = _MAGIC + _DESCRIPTOR
# Go clients declare blocks of 4 MiB and a content checksum.
_GO_FRONT: Final = _MAGIC + b"\x64\x70\xb9"
_END_MARK: Final = bytes(4)
_STORED_FLAG: Final = 0x8000_0000
# Kafka's levels go up to 17, like lz4-java's. The C library has twelve and treats higher levels as 12.
_LIBRARY_LEVEL_MAX: Final = 12
_FAST_LEVEL: Final = 9

# A compressed byte expands to at most this many. The library allocates the whole bound, and Go clients declare blocks of 4 MiB.
_GROWTH_MAX: Final = 255
_DECOMPRESS: Final = lz4.block.decompress

_RESERVED_FLAGS: Final = 0x03
_CONTENT_CHECKSUM_FLAG: Final = 0x04
_CONTENT_SIZE_FLAG: Final = 0x08
_BLOCK_CHECKSUM_FLAG: Final = 0x10
_INDEPENDENT_FLAG: Final = 0x20
_VERSION_FLAGS: Final = 0xC0
_VERSION: Final = 0x40


def write_frame(data: bytes, level: int) -> bytes:
    """Compress `data` into one frame. Level 9, Kafka's default, selects the fast compressor instead of a high-compression level."""
    frame = bytearray(_MAGIC + _DESCRIPTOR)
    view = memoryview(data)
    for start in range(0, len(data), _BLOCK_SIZE):
        block = view[start : start + _BLOCK_SIZE]
        compressed = _compressed_block(block, level)
        if len(compressed) < len(block):
            frame += len(compressed).to_bytes(4, "little")
            frame += compressed
        else:
            frame += (len(block) | _STORED_FLAG).to_bytes(4, "little")
            frame += block
    frame += _END_MARK
    return bytes(frame)


def _compressed_block(block: memoryview, level: int) -> bytes:
    if level == _FAST_LEVEL:
        fast: bytes = lz4.block.compress(block, store_size=False)
        return fast
    library_level = min(level, _LIBRARY_LEVEL_MAX)
    thorough: bytes = lz4.block.compress(block, mode="high_compression", compression=library_level, store_size=False)
    return thorough


def read_frame(data: bytes, size_max: int, *, is_descriptor_checked: bool = True) -> bytes:
    """Decompress a frame.

    Raises:
        CorruptRecords: the frame is malformed, truncated, or larger than `size_max` when decompressed.
    """
    flags, block_size_max, position = _read_descriptor(data, is_descriptor_checked)
    pieces: list[bytes] = []
    size = 0
    while True:
        block_size = _uint32(data, position)
        position += 4
        is_stored = block_size & _STORED_FLAG != 0
        block_size &= ~_STORED_FLAG
        if block_size == 0:
            if flags & _CONTENT_CHECKSUM_FLAG:
                _uint32(data, position)
            return b"".join(pieces)
        if block_size > block_size_max:
            raise CorruptRecords(f"an lz4 block of {block_size} bytes in a frame whose blocks have at most {block_size_max}")
        block = _piece(data, position, block_size)
        position += block_size
        if flags & _BLOCK_CHECKSUM_FLAG:
            if xxh32(block) != _uint32(data, position):
                raise CorruptRecords("an lz4 block fails its checksum")
            position += 4
        piece = block if is_stored else _decompressed_block(block, min(block_size_max, block_size * _GROWTH_MAX))
        size += len(piece)
        if size > size_max:
            raise TooMuchToOpen(f"an lz4 frame holds more than {size_max} bytes")
        pieces.append(piece)


def _read_descriptor(data: bytes, is_checked: bool) -> tuple[int, int, int]:
    if data.startswith(_USUAL_FRONT):
        return _DESCRIPTOR[0], _BLOCK_SIZE, len(_USUAL_FRONT)
    if data.startswith(_GO_FRONT):
        return _GO_FRONT[4], 4 << 20, len(_GO_FRONT)
    if not data.startswith(_MAGIC):
        raise CorruptRecords("lz4 data does not start with the frame magic")
    descriptor = _uint32(data, 4)
    flags, block_flags = descriptor & 0xFF, descriptor >> 8 & 0xFF
    if flags & _RESERVED_FLAGS or flags & _VERSION_FLAGS != _VERSION:
        raise CorruptRecords(f"the flags {flags:#04x} of an lz4 frame are invalid")
    if not flags & _INDEPENDENT_FLAG:
        raise CorruptRecords("an lz4 frame has blocks that depend on each other, which Kafka does not read")
    if block_flags & 0x8F or block_flags >> 4 < 4:
        raise CorruptRecords(f"the block size {block_flags:#04x} of an lz4 frame is invalid")
    end = 14 if flags & _CONTENT_SIZE_FLAG else 6
    checksum = _piece(data, end, 1)[0]
    if is_checked and checksum != xxh32(data[4:end]) >> 8 & 0xFF:
        raise CorruptRecords("the descriptor of an lz4 frame fails its checksum")
    return flags, 1 << (2 * (block_flags >> 4) + 8), end + 1


def _uint32(data: bytes, position: int) -> int:
    if position + 4 > len(data):
        raise CorruptRecords("lz4 data ends early")
    return int(read_i32_le(data, position)) & 0xFFFF_FFFF


def _piece(data: bytes, position: int, size: int) -> bytes:
    piece = data[position : position + size]
    if len(piece) < size:
        raise CorruptRecords("lz4 data ends early")
    return piece


def _decompressed_block(block: bytes, size_max: int) -> bytes:
    try:
        piece: bytes = _DECOMPRESS(block, size_max)
    except lz4.block.LZ4BlockError as error:
        raise CorruptRecords(f"an lz4 block is malformed: {error}") from error
    return piece
