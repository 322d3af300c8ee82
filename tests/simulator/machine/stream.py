"""The streams of asyncio over simulated sockets, so that a whole `odradek.client` runs in the simulation (`client.connection.connector`).

The transport does what that of asyncio does with a socket of the operating system: it hands on what arrives, keeps what does not fit into
the pipe, and tells the protocol above to rest meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol, cast

from odradek.client.connection.connector import Connector
from odradek.client.connection.core.address import Address
from tests.simulator.machine.network import SimulatedHost
from tests.simulator.machine.socket import SimulatedSocket
from tests.simulator.machine.virtual_loop import Life, VirtualLoop

# Few, so that clients have to wait for room as they do with large requests.
UNSENT_BYTES_MAX = 2_000


class Witness(Protocol):
    """Sees what a client sends and gets over one connection."""

    def sent(self, frame: bytes) -> None:
        """A whole frame is about to leave."""

    def received(self, data: bytes) -> None:
        """Bytes have come, as many as came together."""


class SimulatedTransport(asyncio.Transport):
    """One connection, for the protocol that is set."""

    def __init__(self, loop: VirtualLoop, end: SimulatedSocket, protocol: asyncio.BaseProtocol, witness: Witness) -> None:
        super().__init__({"socket": end, "peername": end.peer_address})
        self._loop = loop
        self._end = end
        self._protocol = protocol
        self._witness = witness
        self._unsent = bytearray()
        self._is_closing = False
        self._is_lost = False
        self._is_full = False
        protocol.connection_made(self)
        loop.add_reader(end.fileno(), self._read)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def is_closing(self) -> bool:
        return self._is_closing

    def get_write_buffer_size(self) -> int:
        return len(self._unsent)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._is_closing:
            return
        self._witness.sent(bytes(data))
        self._unsent += data
        self._send()

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            if not self._unsent:
                self._loop.call_soon(self._lose, None)

    def abort(self) -> None:
        self._is_closing = True
        self._unsent.clear()
        self._loop.call_soon(self._lose, None)

    def _read(self) -> None:
        protocol = cast("asyncio.BufferedProtocol", self._protocol)
        buffer = cast("memoryview", protocol.get_buffer(-1))
        try:
            count = self._end.recv_into(buffer)
        except BlockingIOError:
            return
        except OSError as error:
            self._lose(error)
            return
        if count:
            self._witness.received(bytes(buffer[:count]))
            protocol.buffer_updated(count)
        elif not protocol.eof_received():
            self.close()
        else:
            self._loop.remove_reader(self._end.fileno())

    def _send(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._end.send(bytes(self._unsent))]
        except BlockingIOError:
            self._loop.add_writer(self._end.fileno(), self._send)
            if len(self._unsent) > UNSENT_BYTES_MAX and not self._is_full:
                self._is_full = True
                self._protocol.pause_writing()
            return
        except OSError as error:
            self._is_closing = True
            self._loop.call_soon(self._lose, error)
            return
        self._loop.remove_writer(self._end.fileno())
        if self._is_full:
            self._is_full = False
            self._protocol.resume_writing()
        if self._is_closing:
            self._lose(None)

    def _lose(self, error: Exception | None) -> None:
        if not self._is_lost:
            self._is_lost = self._is_closing = True
            self._end.close()
            self._protocol.connection_lost(error)


def connector_of(loop: VirtualLoop, host: SimulatedHost, life: Life, new_witness: Callable[[], Witness]) -> Connector:
    """How a program on `host` connects for as long as its `life` lasts; each connection has a witness of its own."""

    async def connect(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if life.is_dying:
            raise ConnectionRefusedError("the machine is no more")
        end = await host.connect(address.host, address.port)
        reader = asyncio.StreamReader(loop=loop)
        protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
        transport = SimulatedTransport(loop, end, protocol, new_witness())
        return reader, asyncio.StreamWriter(transport, protocol, reader, loop)

    return connect
