"""Formats the subject of an X.509 certificate exactly as Java does (RFC 2253, `X500Principal.getName`), because ACLs compare it as text.

The last RDN of the encoded name comes first, as in `CN=anna,OU=shop,O=Example`. This module parses the DER itself, because libraries drop
the ASN.1 types of the values, and Java's format depends on them. It also reads the expiry, which then needs no library.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Final, NamedTuple

from odradek.base.errors import ProtocolViolation

_KEYWORD_BY_OID: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.25": "DC",
    "0.9.2342.19200300.100.1.1": "UID",
}
_ENCODING_BY_TAG: Final = {0x0C: "utf-8", 0x13: "ascii", 0x14: "latin-1", 0x16: "ascii", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}
_ESCAPED: Final = frozenset(',=+<>#;"\\')
_VERSION_TAG: Final = 0xA0
# Serial number, signature algorithm, issuer and validity come before the subject.
_FIELDS_BEFORE_SUBJECT: Final = 4
_UTC_TIME_TAG: Final = 0x17


class _Element(NamedTuple):
    """One DER value: its tag, its content and its complete encoding."""

    tag: int
    content: bytes
    whole: bytes


def certificate_subject(certificate: bytes) -> str:
    """Return the subject of a DER certificate.

    Raises:
        ProtocolViolation: the certificate is malformed.
    """
    try:
        parts = list(_elements(_fields(certificate)[_FIELDS_BEFORE_SUBJECT].content))
        return ",".join("+".join(_attribute(one) for one in _elements(part.content)) for part in reversed(parts))
    except (IndexError, ValueError, StopIteration) as error:
        raise ProtocolViolation("the certificate cannot be read") from error


def certificate_expiry_ms(certificate: bytes) -> int:
    """Return the `notAfter` time of a DER certificate. Raises ProtocolViolation if the certificate is malformed."""
    try:
        _, not_after = _elements(_fields(certificate)[_FIELDS_BEFORE_SUBJECT - 1].content)
        text = not_after.content.decode("ascii")
        if not_after.tag == _UTC_TIME_TAG:
            # Its years have two digits, and range from 1950 to 2049 (RFC 5280, 4.1.2.5.1).
            text = ("19" if text >= "50" else "20") + text
        return int(datetime.datetime.fromisoformat(f"{text[:8]}T{text[8:]}").timestamp()) * 1_000
    except (IndexError, ValueError, StopIteration) as error:
        raise ProtocolViolation("the certificate cannot be read") from error


def _fields(certificate: bytes) -> list[_Element]:
    (signed,) = _elements(certificate)
    return [one for one in _elements(next(_elements(signed.content)).content) if one.tag != _VERSION_TAG]


def _attribute(element: _Element) -> str:
    name, value = _elements(element.content)
    oid = _oid(name.content)
    keyword, encoding = _KEYWORD_BY_OID.get(oid), _ENCODING_BY_TAG.get(value.tag)
    if keyword is None or encoding is None:
        return f"{keyword or oid}=#{value.whole.hex()}"
    return f"{keyword}={_escaped(value.content.decode(encoding))}"


def _escaped(text: str) -> str:
    escaped = "".join(f"\\{letter}" if letter in _ESCAPED else "\\00" if letter == "\0" else letter for letter in text)
    inner = escaped.strip(" ")
    leading = len(escaped) - len(escaped.lstrip(" "))
    trailing = len(escaped) - leading - len(inner)
    return "\\ " * leading + inner + "\\ " * trailing


def _oid(data: bytes) -> str:
    numbers, number = [], 0
    for byte in data:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first = min(numbers[0] // 40, 2)
    return ".".join(map(str, (first, numbers[0] - 40 * first, *numbers[1:])))


def _elements(data: bytes) -> Iterator[_Element]:
    position = 0
    while position < len(data):
        start, tag, size = position, data[position], data[position + 1]
        position += 2
        if size >= 0x80:
            count = size & 0x7F
            size = int.from_bytes(data[position : position + count], "big")
            position += count
        end = position + size
        if end > len(data):
            raise ValueError("an element is longer than its container")
        yield _Element(tag, data[position:end], data[start:end])
        position = end
