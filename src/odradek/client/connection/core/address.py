"""Parses `bootstrap.servers`: a list of host:port addresses, at least one of which must be reachable."""

from __future__ import annotations

from typing import Final

from odradek.base.errors import Misuse
from odradek.base.quick_tuple import NamedTuple

PORT_DEFAULT: Final = 9092
PORT_MAX: Final = 65535
# This many digits at the end of an unbracketed IPv6 address are more likely a port than part of the address.
_PORT_DIGITS_LIKELY: Final = 4
_OTHER_PROTOCOLS: Final = frozenset({"SSL", "SASL_PLAINTEXT", "SASL_SSL", "HTTP", "HTTPS"})


class Address(NamedTuple):
    """A broker's host and port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_addresses(text: str) -> list[Address]:
    """Parse a comma-separated list of addresses. An IPv6 address with a port needs brackets. The port defaults to 9092.

    Raises:
        Misuse: the list is empty, or an address is malformed.
    """
    addresses = list(dict.fromkeys(_parse(part.strip()) for part in text.split(",") if part.strip()))
    if not addresses:
        raise Misuse(f"{text!r} contains no address")
    return addresses


def _parse(text: str) -> Address:
    listener, separator, address = text.rpartition("://")
    if separator:
        # Accept the `advertised.listeners` form. Kafka's clients ignore any listener name, but one that names another protocol is rejected
        # here, because the prefix does not select that protocol.
        if listener.upper() in _OTHER_PROTOCOLS:
            raise Misuse(f"{text!r}: specify only host:port, and set the protocol with security.protocol")
        text = address
    if text.startswith("["):
        host, closing, rest = text[1:].partition("]")
        if not closing or (rest and not rest.startswith(":")):
            raise Misuse(f"{text!r} is not host:port")
        port = rest[1:]
    elif text.count(":") > 1:
        host, _, last = text.rpartition(":")
        if last.isdecimal() and len(last) >= _PORT_DIGITS_LIKELY:
            raise Misuse(f"{text!r}: put an IPv6 address in brackets before its port: [{host}]:{last}")
        host, port = text, ""
    else:
        host, _, port = text.partition(":")
    if not host or (text.endswith(":") and text.count(":") == 1):
        raise Misuse(f"{text!r} is not host:port")
    if not port:
        return Address(host, PORT_DEFAULT)
    if not (port.isascii() and port.isdigit()) or not 0 < int(port) <= PORT_MAX:
        raise Misuse(f"{text!r}: {port!r} is not a port from 1 to {PORT_MAX}")
    return Address(host, int(port))
