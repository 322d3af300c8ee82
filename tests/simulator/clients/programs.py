"""Machines on which programs run that use `odradek.client` as anybody does: each program has a life, which may end at any moment.

All that the client takes from the machine is simulated: sockets, time and random numbers. Its settings are drawn, so that records leave
one by one or in large batches, and fetches bring a record or everything.
"""

from __future__ import annotations

import asyncio
import contextvars
import random
from collections.abc import Callable, Coroutine, Mapping
from typing import Final

from odradek.client.admin.admin import Admin
from odradek.client.connection.connector import Connector
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer
from tests.simulator.clients.group_witness import GroupWitness, NoWitness
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.machine.stream import connector_of
from tests.simulator.machine.virtual_loop import LIFE, Life

NS_PER_MS: Final = 1_000_000
PRODUCER_CHOICES: Final[Mapping[str, tuple[object, ...]]] = {
    "request.timeout.ms": (1_500, 5_000),
    "delivery.timeout.ms": (6_000, 20_000, 120_000),
    "linger.ms": (0, 5, 100),
    "batch.size": (150, 16_384),
    "compression.type": ("none", "gzip", "zstd"),
    "max.in.flight.requests.per.connection": (1, 5, 5),
    "metadata.max.age.ms": (2_000, 300_000),
}
CONSUMER_CHOICES: Final[Mapping[str, tuple[object, ...]]] = {
    "request.timeout.ms": (5_000, 30_000),
    "fetch.max.wait.ms": (100, 500),
    "fetch.max.bytes": (1_000, 52_428_800),
    "max.partition.fetch.bytes": (1, 1_000, 1_000, 1_048_576),
    "max.poll.records": (1, 7, 500),
    # New partitions are seen by that.
    "metadata.max.age.ms": (2_000, 20_000),
}
# How long an operation is tried; also a cluster in trouble is well again within this, as a rule.
PATIENCE_MS: Final = 30_000
CONNECT_TIMEOUT_MS: Final = 2_000
# With a session, less than `max.poll.interval.ms`.
ASKING_MS_MAX: Final = 5_000


class Machine:
    """Runs one program at a time; `life` is that of the program that runs."""

    def __init__(self, scene: ClusterScene, name: str, *, has_ledger: bool = True) -> None:
        """With `has_ledger`, the scene checks the heartbeats and commits of its consumers."""
        self.name = name
        self._has_ledger = has_ledger
        self.rng: random.Random = scene.rng_for(f"{name}/machine")
        self._scene = scene
        self._host = scene.around.network.host(name)
        self._bootstrap = [f"{host}:{port}" for host, port in scene.view.addresses.values()]
        self._life = Life(name)
        # When its consumer was last asked for records.
        self.asked_ms = 0
        # A machine among others: what cuts a node off from its clients asks for them there.
        scene.client(name)

    async def run(self, program: Coroutine[object, object, None], *, dies_after_s: float | None = None) -> bool:
        """Run `program` to its end, or until the machine dies; whether it came to its end."""
        self._life = life = Life(self.name)
        context = contextvars.copy_context()
        context.run(LIFE.set, life)
        running = asyncio.get_running_loop().create_task(program, context=context, name=self.name)
        await asyncio.wait([running], timeout=dies_after_s)
        if running.done():
            running.result()
            return True
        self._scene.note(self.name, "dies")
        life.is_dying = True
        self._host.crash()
        # Its code comes to an end in its own time, and has no effect on anybody any more.
        running.add_done_callback(lambda done: done.cancelled() or done.exception())
        running.cancel()
        return False

    @property
    def is_asked_by_the_dead(self) -> bool:
        """Whether the code that asks belongs to a program whose machine died, and which only comes to its end."""
        life = LIFE.get()
        return life is not None and life.is_dying

    def producer(self, settings: Mapping[str, object] | None = None, kind: Callable[..., Producer] = Producer) -> Producer:
        """As `Producer`, with settings drawn over which `settings` hold."""
        given = {"max.block.ms": PATIENCE_MS, **self._drawn(PRODUCER_CHOICES), **(settings or {})}
        return kind(self._bootstrap, given, connector=self._connector, rng=self._new_rng(), time_ns=self._time_ns)

    def consumer(self, settings: Mapping[str, object] | None = None, kind: Callable[..., Consumer] = Consumer) -> Consumer:
        """As `Consumer`, likewise."""
        given = {"default.api.timeout.ms": PATIENCE_MS, **self._drawn(CONSUMER_CHOICES), **(settings or {})}
        return kind(self._bootstrap, given, connector=self._connector, rng=self._new_rng(), time_ns=self._time_ns)

    def admin(self) -> Admin:
        """As `Admin`."""
        given = {"default.api.timeout.ms": PATIENCE_MS, "request.timeout.ms": 5_000}
        return Admin(self._bootstrap, given, connector=self._connector, rng=self._new_rng())

    def _drawn(self, choices: Mapping[str, tuple[object, ...]]) -> dict[str, object]:
        drawn = {name: self.rng.choice(values) for name, values in choices.items()}
        return drawn | {"socket.connection.setup.timeout.ms": CONNECT_TIMEOUT_MS}

    @property
    def _connector(self) -> Connector:
        if not self._has_ledger:
            return connector_of(self._scene.around.loop, self._host, self._life, NoWitness)
        return connector_of(self._scene.around.loop, self._host, self._life, lambda: GroupWitness(self._scene, self.name, self._is_asking))

    def _is_asking(self) -> bool:
        return self._scene.now_ms - self.asked_ms < ASKING_MS_MAX

    def _new_rng(self) -> random.Random:
        return random.Random(self.rng.random())

    def _time_ns(self) -> int:
        return self._scene.now_ms * NS_PER_MS
