"""Every release reads the objects in `format_1`, which must never be written again, and writes that format until it has a new version."""

import json
import struct
from pathlib import Path

import pytest
import zstandard

from odradek.backup.errors import BackupError
from odradek.backup.format import Base, Entry, decode_header, encode_header
from odradek.backup.histories import histories_in
from odradek.buckets.directory_bucket import DirectoryBucket
from odradek.storage.files.filesystem import RealFileSystem
from odradek.wire.checksum import crc32c
from tests.backup.site import Site
from tests.backup.test_points import large
from tests.backup.test_verify import verify

FOLDER = Path(__file__).parent / "format_1"
HEADERS = sorted(path for path in FOLDER.glob("*/*/*") if path.suffix != ".data")


def name_of(path):
    return str(path.relative_to(FOLDER))


def documented_header(name, content):
    """Decode an object by docs/internals/backup.md, without our reader."""
    magic, version, size, checksum = struct.unpack_from(">4sHII", content)
    compressed = content[14 : 14 + size]
    assert (magic, version, checksum) == (b"ODRB", 1, crc32c(name.encode() + compressed))
    return json.loads(zstandard.decompress(compressed))


def test_stored_backup_is_intact_and_has_its_records():
    site = Site()
    site.bucket = DirectoryBucket(RealFileSystem(), str(FOLDER))
    (history,) = histories_in(site.bucket.objects()).values()

    assert {path.suffix for path in FOLDER.glob("*/*/*")} == {".base", ".data", ".part", ".point"}
    assert verify(site.bucket).damages == []
    assert site.values(history.points[0].time_ms) == large("a", 16)
    assert site.values() == [*large("a", 16), "b", "c"]


@pytest.mark.parametrize("path", HEADERS, ids=lambda path: path.name)
def test_header_is_written_as_it_was_stored(path):
    name, content = name_of(path), path.read_bytes()
    header = decode_header(name, content, Base if path.suffix == ".base" else Entry)

    assert documented_header(name, encode_header(name, header)) == documented_header(name, content)


def test_later_format_is_rejected_with_the_remedy():
    content = HEADERS[0].read_bytes()

    with pytest.raises(BackupError, match=r"has format 3, .* upgrade Odradek"):
        decode_header(name_of(HEADERS[0]), content[:4] + b"\0\3" + content[6:], Base)
