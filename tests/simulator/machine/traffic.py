"""Counts the connections and requests between the nodes of a simulated cluster."""

from __future__ import annotations

from collections import Counter

from odradek.protocol.apis import API_BY_KEY
from tests.simulator.machine.node import CLIENT_PORT, CONTROLLER_PORT
from tests.simulator.machine.socket import SimulatedSocket

CONNECTIONS = "connections"
LISTENER_BY_PORT = {CLIENT_PORT: "broker", CONTROLLER_PORT: "controller"}


class Traffic:
    """`counts` has the requests by listener and API, and the connections that carried any. Pass `on_sent` to `Wire.on_sent`."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._incomplete: dict[tuple[str, int], bytes] = {}

    def on_sent(self, end: SimulatedSocket, data: bytes) -> None:
        listener, source = LISTENER_BY_PORT.get(end.peer_address[1]), end.getsockname()
        if listener is None or not source[0].startswith("node-"):
            return
        self.counts[CONNECTIONS] += source not in self._incomplete
        data = self._incomplete.get(source, b"") + data
        while len(data) >= (size := 4 + int.from_bytes(data[:4])):
            self.counts[f"{listener} {API_BY_KEY[int.from_bytes(data[4:6])].name}"] += 1
            data = data[size:]
        self._incomplete[source] = data
