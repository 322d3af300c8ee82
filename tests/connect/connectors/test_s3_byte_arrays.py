"""The separator and the extension of ByteArrayFormat in the S3 sink and source."""

import gzip

import pytest

from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.connectors.s3.source import S3Source
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.harness import try_sink, try_source


def bucket(tmp_path, **options):
    config = {"s3.bucket.name": "b", "store.url": tmp_path.as_uri(), "format.class": "ByteArrayFormat"}
    return config | {f"format.bytearray.{name}": text for name, text in options.items()}


@pytest.mark.parametrize(
    ("separator", "extension", "compression"),
    [("\r\n", ".txt", "none"), ("\t", ".raw.log", "gzip"), (" §", "", "none"), ("||", ".json", "gzip"), (" ", ".gz", "none")],
)
def test_the_source_restores_what_the_sink_wrote(tmp_path, separator, extension, compression):
    config = bucket(tmp_path, separator=separator, extension=extension)
    pairs = [(b"k0", b"two\nlines"), (b"k1", b"\xff"), (b"k2", b"")]
    options = {"flush.size": "3", "s3.compression.type": compression, "store.kafka.keys": "true", "keys.format.class": "ByteArrayFormat"}
    try_sink(S3Sink, config | options, [ConnectRecord("t", value, key, partition=0, offset=n) for n, (key, value) in enumerate(pairs)])
    (path,) = tmp_path.rglob(f"t+0+0000000000{extension}{'.gz' * (compression == 'gzip')}")
    content = gzip.decompress(path.read_bytes()) if compression == "gzip" else path.read_bytes()
    assert content == b"".join(value + separator.encode() for _, value in pairs)
    assert [(one.key, one.value) for one in try_source(S3Source, config, count=3).records] == pairs


def test_an_empty_separator_stores_one_unchanged_value_per_object(tmp_path):
    config, value = bucket(tmp_path, separator="", extension=".png"), b"\x89PNG\r\n\x1a\n"
    try_sink(S3Sink, config | {"flush.size": "1"}, [ConnectRecord("t", value, partition=0, offset=0)])
    assert [path.read_bytes() for path in tmp_path.rglob("*.png")] == [value]
    assert [one.value for one in try_source(S3Source, config, count=1).records] == [value]


def test_other_formats_are_not_affected(tmp_path):
    config = bucket(tmp_path, separator="|", extension=".txt") | {"format.class": "JsonFormat"}
    try_sink(S3Sink, config | {"flush.size": "1"}, [ConnectRecord("t", [1], partition=0, offset=0)])
    assert [path.read_bytes() for path in tmp_path.rglob("*.json")] == [b"[1]\n"]
    assert [one.value for one in try_source(S3Source, config, count=1).records] == [[1]]
