"""Connections that this node opens itself and that live in its turns: what comes is decided with all else, what it sends leaves at the end.

For exchanges that never end, such as copying a leader. Whoever asks something now and then has `peer_client`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.net.frame_exchange import FRAME_BYTES_MAX
from odradek.net.network import Network
from odradek.net.readiness import Readiness
from odradek.net.socket_transport import SocketTransport
from odradek.net.tls_stream import TlsStream
from odradek.net.turn import Turn

RECEIVE_BYTES: Final = 64 << 10


@final
class Dialler:
    """Opens connections in the turns of one event loop."""

    __slots__ = ("_network", "_readiness", "_receive_buffer", "_turn")

    def __init__(self, network: Network, readiness: Readiness, turn: Turn) -> None:
        self._network = network
        self._readiness = readiness
        self._turn = turn
        self._receive_buffer = memoryview(bytearray(RECEIVE_BYTES))

    async def dial(self, host: str, port: int, handler: FrameHandler, on_closed: Callable[[], None]) -> SocketTransport:
        """A connection whose frames go to `handler`; `on_closed` is called once, whoever ends it.

        Raises:
            ConnectionRefusedError: nobody listens there.
            OSError: there is no way to the machine, or nobody knows its name.
        """
        connected = await self._network.connect(host, port)
        # Behind TLS, plaintext may wait that only the stream knows of.
        readiness = connected if isinstance(connected, TlsStream) else self._readiness
        transport = SocketTransport(readiness, connected, self._turn, self._receive_buffer, lambda _: on_closed())
        connection = FrameConnection(
            handler,
            connection_id=0,
            listener_name="",
            client=(host, port),
            dialled=(host, port),
            frame_size_max=FRAME_BYTES_MAX,
            on_output=transport.touch,
        )
        transport.start(connection)
        return transport
