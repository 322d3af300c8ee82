"""Sources whose tasks harm others in the same process. The processes of tasks import this module, and nothing more of the tests."""

from __future__ import annotations

import asyncio
import mmap
import os
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.settings import NoSettings

MEMORY_STEP = 16 << 20


class Steady(SourceConnector[NoSettings]):
    """Harms nobody: it says where it works, again and again."""

    topic = "steady"

    async def open(self) -> None:
        self._numbers = count()

    async def poll(self) -> Sequence[ConnectRecord]:
        await asyncio.sleep(0.05)
        return [ConnectRecord(self.topic, os.getpid(), source_partition={}, source_offset={"n": next(self._numbers)})]


class Reserving(Steady):
    """Reserves more address space than the default limit, as Arrow's allocator does, and uses little of it."""

    topic = "reserving"

    async def open(self) -> None:
        import pyarrow as pa

        await super().open()
        self._reserved = pa.array(range(100_000)), mmap.mmap(-1, 2 << 30, flags=mmap.MAP_PRIVATE)


class Ending(SourceConnector[NoSettings]):
    """As a library that crashes."""

    async def poll(self) -> Sequence[ConnectRecord]:
        os._exit(3)


class Eating(SourceConnector[NoSettings]):
    """Takes 512 MiB and then hangs."""

    async def poll(self) -> Sequence[ConnectRecord]:
        eaten = [b"x" * MEMORY_STEP for _ in range(32)]
        while eaten:
            pass
        return []


class Hanging(SourceConnector[NoSettings]):
    """Says in a file which process it hangs in, and listens to nobody from then on."""

    async def poll(self) -> Sequence[ConnectRecord]:
        Path(self.context.config["said.in"]).write_text(f"{os.getpid()}\n")
        while True:
            pass
