"""The IP addresses of this machine and of host names."""

from __future__ import annotations

import re
import socket
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path

from odradek.config.broker.listeners import WILDCARD_HOSTS
from odradek.net.loopback import is_loopback


def machine_addresses() -> list[str]:
    """Return the addresses that other machines can use: those of all interfaces on Linux, and elsewhere those of the host name."""
    try:
        found = _interface_addresses()
    except OSError:
        found = _resolved(socket.gethostname())
    addresses = {ip_address(text) for text in found}
    return sorted(str(address) for address in addresses if not address.is_loopback and not address.is_link_local)


def is_local_only(host: str) -> bool:
    """Whether `host` is a loopback address, or resolves only to such addresses. Debian maps the machine's own name to 127.0.1.1."""
    if host in WILDCARD_HOSTS:
        return False
    if is_loopback(host):
        return True
    addresses = _resolved(host)
    return bool(addresses) and all(is_loopback(address) for address in addresses)


def is_this_machine(host: str) -> bool:
    """Whether `host` is a name or address of this machine."""
    return is_local_only(host) or not set(_resolved(host)).isdisjoint(machine_addresses())


def is_same_host(first: str, second: str) -> bool:
    """Whether two names or addresses are equal, or resolve to a common address."""
    return first.lower() == second.lower() or not set(_resolved(first)).isdisjoint(_resolved(second))


def _resolved(host: str) -> list[str]:
    """Return the addresses of `host`, or nothing if it cannot be resolved."""
    try:
        return [str(entry[4][0]) for entry in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except OSError, UnicodeError:
        return []


def _interface_addresses() -> list[str]:
    routes = Path("/proc/net/fib_trie").read_text(encoding="ascii")
    addresses: list[str] = re.findall(r"([0-9.]+)\n\s+/32 host LOCAL", routes)
    # The file is missing if IPv6 is disabled.
    with suppress(FileNotFoundError):
        lines = Path("/proc/net/if_inet6").read_text(encoding="utf-8").splitlines()
        addresses += [str(IPv6Address(int(line.split()[0], 16))) for line in lines]
    return addresses
