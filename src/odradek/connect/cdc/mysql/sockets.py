"""Opens the socket for a PyMySQL connection. The driver's `connect_timeout` does not cover the server's greeting."""

from __future__ import annotations

import socket

from odradek.net.keepalive import enable_keepalive


def greeted_socket(host: str, port: int, timeout_s: float) -> socket.socket:
    """A connected socket on which the greeting has started to arrive, or which the server has closed. Raises OSError."""
    connected = socket.create_connection((host, port), timeout_s)
    try:
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        enable_keepalive(connected, idle_s=30, interval_s=10, probes_count=3)
        connected.recv(1, socket.MSG_PEEK)
    except BaseException:
        connected.close()
        raise
    return connected
