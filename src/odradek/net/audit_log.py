"""Writes the audit log of a node or a service, as one JSON object per line.

Lines are batched and written to a file, which is reopened each time so that it can be rotated, and to a topic. No request waits for
either. Lines that could not be written are counted, and the next batch reports their number.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Executor
from datetime import UTC, datetime
from typing import Final, final

log = logging.getLogger("odradek.audit")

# The most lines that are buffered while a write to the file or the topic is in progress.
LINES_MAX: Final = 10_000
PAUSE_S: Final = 0.2
# Clients choose names and client ids of up to 32 kB. A valid topic name is never truncated.
NAME_LENGTH_MAX: Final = 512
# Only the process's user may read the file, because it lists principals and resources.
FILE_MODE: Final = 0o600
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False)

# Writes values to a topic, and raises OSError unless they were acknowledged.
Publish = Callable[[str, list[bytes]], Awaitable[None]]
Fields = Mapping[str, str | int | None]


@final
class AuditLog:
    """`source` names the node or service in each line. An empty `file` or `topic` is not written."""

    def __init__(
        self, source: Fields, file: str, topic: str, publish: Publish, now_ms: Callable[[], int], pool: Executor | None = None
    ) -> None:
        self.topic = topic
        self.left_out = 0
        self._source = source
        self._file = file
        self._publish = publish
        self._now_ms = now_ms
        self._pool = pool
        # Each line's fields and timestamp. Formatting costs less in a batch than between requests.
        self._lines: deque[tuple[Fields, int]] = deque()
        self._has_failed = False

    def add(self, fields: Fields) -> None:
        """Buffer a line without the fields that are None. Any thread may call this."""
        if len(self._lines) < LINES_MAX:
            self._lines.append((fields, self._now_ms()))
        else:
            self.left_out += 1

    async def flush(self) -> None:
        if not self._lines:
            return
        lines = [self._line(*self._lines.popleft()) for _ in range(len(self._lines))]
        left_out, self.left_out = self.left_out, 0
        try:
            await self._write([*lines, self._line({"left_out": left_out}, self._now_ms())] if left_out else lines)
        except OSError as error:
            self.left_out += left_out + len(lines)
            if not self._has_failed:
                log.error(
                    "cannot write the audit log",
                    extra={
                        "reason": str(error),
                        "file": self._file,
                        "topic": self.topic,
                        "help": "the node keeps serving, and logs the number of missing entries when writes resume",
                    },
                )
            self._has_failed = True
        else:
            if self._has_failed:
                log.info("audit log writes have resumed")
            self._has_failed = False

    async def _write(self, lines: list[bytes]) -> None:
        try:
            if self._file:
                await asyncio.get_running_loop().run_in_executor(self._pool, append, self._file, b"\n".join(lines) + b"\n")
        except OSError:
            # A full disk must not silence the topic too.
            await self._write_topic(lines)
            raise
        await self._write_topic(lines)

    async def _write_topic(self, lines: list[bytes]) -> None:
        if self.topic:
            await self._publish(self.topic, lines)

    def _line(self, fields: Fields, time_ms: int) -> bytes:
        time = datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        present = {name: value for name, value in fields.items() if value is not None}
        return _ENCODER.encode({"time": time, **self._source, **present}).encode("utf-8", "backslashreplace")


def shortened(text: str) -> str:
    return text if len(text) <= NAME_LENGTH_MAX else f"{text[:NAME_LENGTH_MAX]}..."


def append(path: str, data: bytes) -> None:
    """Append in one write, so that several processes can share the file."""
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, FILE_MODE)
    with open(descriptor, "ab") as file:
        file.write(data)
