"""What the scrubber and the repairs keep across restarts, in one JSON file next to the metadata log.

The file holds only hints. A start verifies each corrupt offset again, so a restored backup or a recreated topic is never blocked by it.
"""

from __future__ import annotations

import asyncio
import json
import logging
from concurrent.futures import Executor
from functools import partial
from typing import Final, final

from odradek.storage.files.filesystem import FileSystem

log = logging.getLogger(__name__)

STATE_NAME: Final = "odradek-scrub-state.json"

# A topic, a partition index and an offset.
LogOffset = tuple[str, int, int]


@final
class ScrubState:
    """Callers change the attributes, and then call `save`."""

    def __init__(self, filesystem: FileSystem, directory: str, pool: Executor) -> None:
        self._filesystem = filesystem
        self._path = f"{directory}/{STATE_NAME}"
        self._pool = pool
        self._writing = asyncio.Lock()
        # The last segment that the unfinished pass has verified, and the wall-clock time at which the previous pass ended.
        self.position: LogOffset | None = None
        self.finished_ms = 0
        # The first offset of each corrupt range.
        self.corrupt: list[LogOffset] = []
        # The size of each segment in which a timestamp lookup can miss records.
        self.low_timestamps: dict[LogOffset, int] = {}
        # The topic and partition of each directory with a damaged log whose replacement is still being copied.
        self.set_aside: dict[str, tuple[str, int]] = {}
        self._saved = self._encoded()

    def load(self) -> None:
        try:
            stored = json.loads(self._filesystem.read_bytes(self._path))
            self.position = None if stored["position"] is None else _log_offset(*stored["position"])
            self.finished_ms = int(stored["finished_ms"])
            self.corrupt = [_log_offset(*entry) for entry in stored["corrupt"]]
            self.low_timestamps = {_log_offset(*segment): int(size) for segment, size in stored["low_timestamps"]}
            self.set_aside = {str(path): (str(topic), int(index)) for path, (topic, index) in stored["set_aside"]}
        except FileNotFoundError:
            return
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.warning(
                "the scrubber's state is unreadable, so it starts a new pass",
                extra={
                    "path": self._path,
                    "reason": str(error),
                    "help": "check the disk; known corrupt ranges are served until the pass finds them again",
                },
            )
        self._saved = self._encoded()

    async def save(self) -> None:
        """Write the file if anything has changed."""
        async with self._writing:
            data = self._encoded()
            if data == self._saved:
                return
            try:
                await asyncio.get_running_loop().run_in_executor(self._pool, partial(self._filesystem.replace, self._path, data, sync=True))
            except OSError:
                # The next call retries. The metadata log, which is on the same disk, reports the cause.
                return
            self._saved = data

    def _encoded(self) -> bytes:
        stored = {
            "position": self.position,
            "finished_ms": self.finished_ms,
            "corrupt": self.corrupt,
            "low_timestamps": list(self.low_timestamps.items()),
            "set_aside": list(self.set_aside.items()),
        }
        return json.dumps(stored).encode()


def _log_offset(topic: str, index: int, offset: int) -> LogOffset:
    return str(topic), int(index), int(offset)
