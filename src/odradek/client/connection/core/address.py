"""`bootstrap.servers`: a list of host:port, of which one has to be reachable."""

from __future__ import annotations

from typing import Final

from odradek.base.errors import Misuse
from odradek.base.quick_tuple import NamedTuple

PORT_DEFAULT: Final = 9092
PORT_MAX: Final = 65535
# Behind an IPv6 address without brackets, so many digits are rather a port than the address's last part.
_PORT_DIGITS_LIKELY: Final = 4
_OTHER_PROTOCOLS: Final = frozenset({"SSL", "SASL_PLAINTEXT", "SASL_SSL", "HTTP", "HTTPS"})


class Address(NamedTuple):
    """Where a broker listens."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_addresses(text: str) -> list[Address]:
    """The addresses of a comma-separated list; an IPv6 address with a port stands in brackets, and the port is 9092 where none is given.

    Raises:
        Misuse: there is none, or one is malformed.
    """
    addresses = list(dict.fromkeys(_parse(part.strip()) for part in text.split(",") if part.strip()))
    if not addresses:
        raise Misuse(f"{text!r} names no address")
    return addresses


def _parse(text: str) -> Address:
    listener, separator, address = text.rpartition("://")
    if separator:
        # As `advertised.listeners` has it. Kafka's clients overlook any name; with that of another protocol nothing would be api_result.
        if listener.upper() in _OTHER_PROTOCOLS:
            raise Misuse(f"{text!r}: give host:port alone, and the protocol as security.protocol")
        text = address
    if text.startswith("["):
        host, closing, rest = text[1:].partition("]")
        if not closing or (rest and not rest.startswith(":")):
            raise Misuse(f"{text!r} is not host:port")
        port = rest[1:]
    elif text.count(":") > 1:
        host, _, last = text.rpartition(":")
        if last.isdecimal() and len(last) >= _PORT_DIGITS_LIKELY:
            raise Misuse(f"{text!r}: an IPv6 address stands in brackets before its port: [{host}]:{last}")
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
