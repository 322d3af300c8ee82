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
        b"# Gr\xf6\xdfe " + TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\u00e9", "\\u00E9").encode("ascii"),
    ],
    ids=["UTF-8", "ISO-8859-1 comment", "UTF-8 with a mark", "CRLF", "escaped"],
)
def test_file_says_the_same_however_it_was_saved(data: bytes) -> None:
    file = parse_properties_file("server.properties", data)

    assert file.properties == {"node.id": "2   ", "log.dirs": "/donn\u00e9es,/data"}
    assert file.lines == {"node.id": 6, "log.dirs": 4}
    assert file.position_of("log.dirs", file.properties["log.dirs"]) == "server.properties:4"
    assert file.position_of("log.dirs", "/from/an/option") is None


def test_only_letters_that_java_would_read_otherwise_are_noted() -> None:
    assert parse_properties_file("", TEXT.encode()).read_otherwise == ("log.dirs",)
    assert parse_properties_file("", "# \u00e9\nnode.id=1".encode()).read_otherwise == ()


@pytest.mark.parametrize(
    ("data", "part"),
    [
        (b"a=b\nc=\0", "^line 2 is not UTF-8 text"),
        ("# a\nb=c\n".encode("utf-16"), "^line 1 is not UTF-8 text; save the file as UTF-8"),
        ("a=b\n".encode("utf-16-le"), "^line 1 is not UTF-8 text; save the file as UTF-8"),
        ("# €\nprice=5 €".encode("cp1252"), r"^line 2 is not UTF-8 text; .* \\uXXXX"),
        (b"a=b,\\\n  #\xe9", "^line 2 is not UTF-8 text"),
        (b"a=b\nlog.dirs=C:\\users", "line 2: .*four hexadecimal digits"),
    ],
)
def test_file_that_cannot_be_read_is_refused_with_the_line(data: bytes, part: str) -> None:
    with pytest.raises(ValueError, match=part):
        parse_properties_file("server.properties", data)
