"""Socket options that make the kernel close a connection whose peer has vanished.

The peer's kernel answers keepalive probes and acknowledges data, so a process that is only slow keeps its connections.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final, Protocol

# macOS has another name for TCP_KEEPIDLE.
_IDLE_OPTION: Final = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"
_OPTION_VALUE_MAX: Final = (1 << 31) - 1


class SocketOptions(Protocol):
    def setsockopt(self, level: int, name: int, value: int, /) -> None: ...


def enable_keepalive(connected: SocketOptions, *, idle_s: int, interval_s: int, probes_count: int) -> None:
    """Probe the peer after `idle_s` of silence, and fail the connection when `probes_count` probes in a row are unanswered."""
    _set_option(connected, socket.SOL_SOCKET, "SO_KEEPALIVE", 1)
    _set_option(connected, socket.IPPROTO_TCP, _IDLE_OPTION, idle_s)
    _set_option(connected, socket.IPPROTO_TCP, "TCP_KEEPINTVL", interval_s)
    _set_option(connected, socket.IPPROTO_TCP, "TCP_KEEPCNT", probes_count)


def limit_retransmission(connected: SocketOptions, timeout_s: float) -> None:
    """Fail the connection when data stays unacknowledged, or the peer's receive buffer stays full, for `timeout_s`. Linux only.

    Keepalive does not cover this: the kernel sends no probes while it retransmits, which it does for about 15 minutes by default.
    """
    _set_option(connected, socket.IPPROTO_TCP, "TCP_USER_TIMEOUT", min(round(timeout_s * 1000), _OPTION_VALUE_MAX))


def _set_option(connected: SocketOptions, level: int, name: str, value: int) -> None:
    option = getattr(socket, name, None)
    if option is not None:
        # macOS rejects options once the peer has reset the connection, and sandboxes lack some. Request timeouts still apply.
        with suppress(OSError):
            connected.setsockopt(level, option, value)
