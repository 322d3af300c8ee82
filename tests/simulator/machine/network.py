"""The network of a simulation: machines with names, what they listen on, and the connections between them.

Each machine has a `SimulatedHost`, which is the `Network` of the node that runs on it and the way out for clients. Any number of nodes
and clients live on one network. Who dials somebody who does not listen is refused, as by a machine that is up and has nothing there.
"""

from __future__ import annotations

import asyncio
import errno
import os
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.net.network import Socket
from odradek.net.readiness import EpollReadiness, Readiness
from odradek.net.turn import Turn
from tests.simulator.machine.epoll import SimulatedEpoll
from tests.simulator.machine.links import RETRANSMISSION_MS, Links
from tests.simulator.machine.socket import ListeningSocket, SimulatedSocket, Wire, delay_ms
from tests.simulator.machine.virtual_loop import VirtualLoop

FIRST_FREE_PORT = 40_000


class SimulatedNetwork:
    """Who listens where, and every connection there is."""

    def __init__(self, loop: VirtualLoop, rng: random.Random) -> None:
        self.wire = Wire(loop, rng)
        self.listeners: dict[tuple[str, int], ListeningSocket] = {}
        self._hosts: dict[str, SimulatedHost] = {}
        self._next_port = FIRST_FREE_PORT

    def host(self, name: str) -> SimulatedHost:
        """The machine called `name`."""
        if name not in self._hosts:
            self._hosts[name] = SimulatedHost(self, name)
        return self._hosts[name]

    @property
    def links(self) -> Links:
        """What can be cut and slowed down."""
        return self.wire.links

    def free_port(self) -> int:
        self._next_port += 1
        return self._next_port


class SimulatedReservation:
    """A port that is bound but not listening."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._address = address

    def getsockname(self) -> tuple[str, int]:
        return self._address

    def close(self) -> None:
        """There is nothing to release."""


class SimulatedHost:
    """One machine on the network. Its sockets are those of its present life."""

    def __init__(self, network: SimulatedNetwork, name: str) -> None:
        self.name = name
        self._network = network
        self._listening: dict[ListeningSocket, None] = {}
        self._connected: dict[SimulatedSocket, None] = {}
        # Whether the process may have one more; without, nobody is accepted.
        self.has_descriptors = True
        self.address_changes_count = 0
        self._drops: Callable[[str, int], bool] = lambda source, port: False

    def reserve(self, host: str, port: int) -> SimulatedReservation:
        """As `ServerNetwork.reserve`. A machine runs one node, so no other process can take the port."""
        if host not in ("", self.name):
            raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
        address = (self.name, port or self._network.free_port())
        if address in self._network.listeners:
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
        return SimulatedReservation(address)

    def listen(self, host: str, port: int, *, backlog: int) -> Socket:
        """As `Network.listen`. The address is this machine's whatever `host` says, which must be its name or empty."""
        address = self.reserve(host, port).getsockname()
        listening = ListeningSocket(self._network.wire, address, backlog, lambda: self.has_descriptors)
        listening.on_closed = self._on_listening_closed
        self._network.listeners[address] = listening
        self._listening[listening] = None
        return listening

    def addresses_of(self, host: str) -> list[str]:
        """As `Network.addresses_of`: machines are known by their names only."""
        return [host]

    def readiness(self, loop: asyncio.AbstractEventLoop, turn: Turn) -> Readiness:
        """As `Network.readiness`."""
        return EpollReadiness(loop, turn, SimulatedEpoll(self._network.wire))

    async def connect(self, host: str, port: int, *, verifies_name: bool = False) -> SimulatedSocket:
        """A connection to who listens at `host` and `port`; while the machine cannot be reached, this waits.

        Raises:
            ConnectionRefusedError: nobody does, or too many wait there.
        """
        wire = self._network.wire
        target = self._network.host(host)
        resolved = target.address_changes_count
        await asyncio.sleep(delay_ms(wire.rng) / 1000)
        while (
            wire.links.is_cut((self.name, host))
            or wire.links.is_cut((host, self.name))
            or target.address_changes_count != resolved
            or target._drops(self.name, port)
        ):
            await asyncio.sleep(RETRANSMISSION_MS / 1000)
        listening = self._network.listeners.get((host, port))
        if listening is None or len(listening.waiting) >= listening.backlog:
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        near, far = SimulatedSocket.pair(wire, (self.name, self._network.free_port()), (host, port))
        self.own(near)
        target.own(far)
        listening.waiting.append(far)
        wire.loop.stir(listening.fileno())
        return near

    def connections(self) -> list[SimulatedSocket]:
        """The ends of this machine's connections, the oldest first."""
        return list(self._connected)

    def own(self, end: SimulatedSocket) -> None:
        """`end` ends with this machine."""
        self._connected[end] = None
        end.on_closed = self._on_connection_closed

    def change_address(self) -> None:
        """Give this machine's name a new address. Its connections, and the attempts to connect to the old address, stay silent forever."""
        self.address_changes_count += 1
        for end in self._connected:
            end.silence()

    @contextmanager
    def firewall(self, drops: Callable[[str, int], bool] = lambda source, port: True) -> Iterator[None]:
        """Drop the packets to this machine's listening ports, also on open connections. Its outbound connections keep working."""
        before, self._drops = self._drops, drops
        accepted = [end for end in self._connected if end.getsockname() in self._network.listeners]
        silenced = [end for end in accepted if drops(end.peer_address[0], end.getsockname()[1])]
        for end in silenced:
            end.silence()
        yield
        self._drops = before
        for end in silenced:
            end.is_silenced = end.peer.is_silenced = False
            end.reset()

    def crash(self) -> None:
        """Every socket of this machine is gone at once."""
        for listening in list(self._listening):
            listening.close()
        for end in list(self._connected):
            end.vanish()

    def _on_listening_closed(self, listening: ListeningSocket) -> None:
        del self._listening[listening]
        del self._network.listeners[listening.getsockname()]

    def _on_connection_closed(self, end: SimulatedSocket) -> None:
        self._connected.pop(end, None)
