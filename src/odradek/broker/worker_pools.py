"""A node's worker pools, sized by `num.network.threads` and `num.io.threads` within the available cores.

Each kind of task has its own queue, so that a storm of logins or a slow recompression delays neither replication nor other clients.
"""

from __future__ import annotations

import math
import os
import sys
from collections.abc import Callable
from typing import Final, final

from odradek.config.broker.network_settings import NUM_NETWORK_THREADS
from odradek.config.broker.node_settings import NUM_IO_THREADS
from odradek.config.settings import Settings
from odradek.net.listener import TlsPools
from odradek.net.workers import WorkerPool, Workers

# A container's CPU limit under cgroup v2: a quota or "max", and a period.
CPU_LIMIT_PATH: Final = "/sys/fs/cgroup/cpu.max"


def usable_cores(limit_path: str = CPU_LIMIT_PATH) -> int:
    """The number of cores that this process may use at once."""
    count = os.cpu_count() or 1
    if sys.platform == "linux":
        count = len(os.sched_getaffinity(0))
    try:
        with open(limit_path, "rb") as file:
            quota, period = map(int, file.read().split())
    except OSError, ValueError:
        return count
    return min(count, math.ceil(quota / period))


@final
class WorkerPools:
    def __init__(self, workers: Workers, settings: Settings, cores: int) -> None:
        self._workers = workers
        self._settings = settings
        self._cores = cores
        # Handshakes and recompression can keep their threads busy for seconds, so they leave a core to the event loop.
        self._spare_cores = max(1, cores - 1)
        self._sizes: dict[WorkerPool, Callable[[], int]] = {}
        self._by_listener: dict[str, TlsPools] = {}
        self.validation = self._add("validation", lambda: min(cores, self._settings[NUM_IO_THREADS]))
        self.conversion = self._add("conversion", lambda: min(self._spare_cores, self._settings[NUM_IO_THREADS]))
        self.replication = self._add("replication", lambda: min(cores, self._settings[NUM_NETWORK_THREADS]))

    def of_listener(self, name: str) -> TlsPools:
        """As in Kafka, each listener has its own network threads."""

        def configured() -> int:
            return self._settings.of_listener(name, NUM_NETWORK_THREADS)

        if name not in self._by_listener:
            self._by_listener[name] = TlsPools(
                handshakes=self._add(f"handshake-{name}", lambda: min(self._spare_cores, configured())),
                transfers=self._add(f"network-{name}", lambda: min(self._cores, configured())),
            )
        return self._by_listener[name]

    def configure(self, settings: Settings) -> None:
        self._settings = settings
        for pool, size in self._sizes.items():
            pool.resize(size())

    def _add(self, name: str, size: Callable[[], int]) -> WorkerPool:
        pool = self._workers.add_pool(name, size())
        self._sizes[pool] = size
        return pool
