"""A network in which a server can reserve its ports before it listens on them.

A reserved port refuses connections, so a TCP health check passes only once the node serves. A port conflict is still detected at the
start, and port 0 is resolved before the node registers its address.
"""

from __future__ import annotations

import errno
import socket
from typing import Any, Protocol, final

from odradek.net.addresses import addresses_of, family_of
from odradek.net.network import Network, SystemNetwork
from odradek.net.port_overlap import reject_overlap


class ReservedPort(Protocol):
    """A socket that is bound but not listening."""

    def getsockname(self) -> Any: ...

    def close(self) -> None: ...


class ServerNetwork(Network, Protocol):
    """The network of a node that accepts connections."""

    def reserve(self, host: str, port: int) -> ReservedPort:
        """Hold the address that `listen` would bind. Close the result just before calling `listen`.

        Raises:
            OSError: the address is in use or does not belong to this machine.
        """
        ...


@final
class SystemServerNetwork(SystemNetwork):
    """The operating system's sockets."""

    __slots__ = ()

    def reserve(self, host: str, port: int) -> socket.socket:
        try:
            # Only a socket without SO_REUSEADDR excludes other processes while it is not listening.
            return _bound(host, port, reuses_address=False)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
        # Connections of the previous run may still be in TIME_WAIT.
        reject_overlap(host, port)
        return _bound(host, port, reuses_address=True)


def _bound(host: str, port: int, *, reuses_address: bool) -> socket.socket:
    is_dual_stack = not host and socket.has_dualstack_ipv6()
    address = addresses_of(host)[0] if host else ""
    family = socket.AF_INET6 if is_dual_stack else family_of(address)
    bound = socket.socket(family, socket.SOCK_STREAM)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, int(reuses_address))
        if family == socket.AF_INET6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(not is_dual_stack))
        bound.bind((address, port))
    except BaseException:
        bound.close()
        raise
    return bound
