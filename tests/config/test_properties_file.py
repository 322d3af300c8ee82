"""A server.properties as editors save it."""

from __future__ import annotations

import codecs

import pytest

from odradek.config.properties_file import parse_properties_file

TEXT = "# broker\nnode.id=1\n\nlog.dirs=/donn\u00e9es,\\\n  /data\nnode.id=2   \n"


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        TEXT.encode("iso-8859-1"),
        codecs.BOM_UTF8 + TEXT.encode(),
        codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        codecs.BOM_UTF32_LE + TEXT.encode("utf-32-le"),
        TEXT.replace("\n", "\r\n").encode("iso-8859-1"),
        TEXT.replace("\u00e9", "\\u00E9").encode("ascii"),
    ],
    ids=["UTF-8", "ISO-8859-1", "UTF-8 with a mark", "UTF-16 LE", "UTF-16 BE", "UTF-32", "CRLF", "escaped"],
)
def test_file_says_the_same_however_it_was_saved(data: bytes) -> None:
    file = parse_properties_file("server.properties", data)

    assert file.properties == {"node.id": "2   ", "log.dirs": "/donn\u00e9es,/data"}
    assert file.lines == {"node.id": 6, "log.dirs": 4}
    assert file.position_of("log.dirs", file.properties["log.dirs"]) == "server.properties:4"
    assert file.position_of("log.dirs", "/from/an/option") is None


def test_only_letters_that_java_would_read_otherwise_are_noted() -> None:
    assert parse_properties_file("", TEXT.encode()).read_otherwise == ("log.dirs",)
    assert parse_properties_file("", TEXT.encode("iso-8859-1")).read_otherwise == ()
    assert parse_properties_file("", "# \u00e9\nnode.id=1".encode()).read_otherwise == ()


@pytest.mark.parametrize(
    ("data", "part"),
    [
        (b"a=b\nc=\0", "line 2 has a zero byte"),
        ("a=b\n".encode("utf-16-le"), "UTF-16 without a byte-order mark; save it as UTF-8"),
        (codecs.BOM_UTF8 + b"a=\xe9", "its byte-order mark indicates UTF-8, but byte 5 is invalid"),
        (b"a=b\nlog.dirs=C:\\users", "line 2: .*four hexadecimal digits"),
    ],
)
def test_file_that_cannot_be_read_is_refused_with_the_line(data: bytes, part: str) -> None:
    with pytest.raises(ValueError, match=part):
        parse_properties_file("server.properties", data)
