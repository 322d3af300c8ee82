"""Finds the files that hold a value, also inside Parquet and Avro files and the gzip batches of segments."""

import io
import os
import re
import zlib
from contextlib import suppress
from pathlib import Path

import fastavro
import pyarrow.parquet as pq


def contents_of(path):
    data = path.read_bytes()
    if path.suffix == ".parquet" and data[4:].endswith(b"PAR1"):
        data += repr(pq.read_table(io.BytesIO(data)).to_pylist()).encode()
    elif path.suffix == ".avro" and data:
        data += repr(list(fastavro.reader(io.BytesIO(data)))).encode()
    elif ".log" in path.suffixes:
        data += b"".join(gzip_streams(data))
    return data


def gzip_streams(data):
    for header in re.finditer(b"\x1f\x8b\x08", data):
        with suppress(zlib.error):
            yield zlib.decompressobj(wbits=16 + zlib.MAX_WBITS).decompress(data[header.start() :])


def files_with(value, folder):
    """The relative paths. A running node may remove files and directories meanwhile."""
    found = []
    for directory, _, names in os.walk(folder):
        for path in (Path(directory, name) for name in names):
            with suppress(FileNotFoundError):
                if path.is_file() and value.encode() in contents_of(path):
                    found.append(str(path.relative_to(folder)))
    return sorted(found)
