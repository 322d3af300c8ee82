"""Detects a listener on an overlapping address, where the system does not.

With SO_REUSEADDR, macOS and the BSDs let one program bind 127.0.0.1 while another, such as Docker, listens on 0.0.0.0 with the same port.
The more specific address then silently gets the local clients of both. Linux rejects the second bind.
"""

from __future__ import annotations

import errno
import socket
import sys

from odradek.net.addresses import family_of


def reject_overlap(host: str, port: int) -> None:
    """Call this before binding `host`.

    Raises:
        OSError: EADDRINUSE, another socket has the port on the wildcard address, or on loopback if `host` is the wildcard.
    """
    if sys.platform == "linux" or port == 0:
        return
    for other in _overlapping(host):
        try:
            with socket.socket(family_of(other), socket.SOCK_STREAM) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if ":" in other:
                    probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                probe.bind((other, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise


def _overlapping(host: str) -> list[str]:
    if host in ("", "0.0.0.0", "::"):
        return ["::1" if host == "::" else "127.0.0.1"]
    # A dual-stack listener on :: accepts IPv4 clients too.
    return ["::"] if ":" in host else ["0.0.0.0", "::"]
