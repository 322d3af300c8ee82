"""Keeps the ports of a stopped node free for its next start."""

from __future__ import annotations

import socket
import sys
import weakref


def held_port(host: str, owner: object) -> int:
    """Return a free port that the system gives to no other socket for as long as `owner` exists, or 0 if it cannot hold one.

    Linux lets a server listen on a port that another socket has only bound, if both have SO_REUSEADDR.
    """
    if sys.platform != "linux":
        return 0
    holder = socket.socket()
    weakref.finalize(owner, holder.close)
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((host, 0))
    port: int = holder.getsockname()[1]
    return port
