"""The identifiers that an assignment uses: tasks and query endpoints."""

from __future__ import annotations

import re
from typing import NamedTuple

from odradek.config.listen_address import split_host_port


class TaskId(NamedTuple):
    """A task runs one subtopology on one partition of each of its source topics."""

    subtopology: int
    partition: int

    def __str__(self) -> str:
        return f"{self.subtopology}_{self.partition}"


class HostInfo(NamedTuple):
    """The `application.server` of an instance."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_task_id(text: str) -> TaskId | None:
    """The task that `str` prints as `text`, or None."""
    found = re.fullmatch(r"([0-9]+)_([0-9]+)", text)
    return None if found is None else TaskId(int(found[1]), int(found[2]))


def parse_host(text: str) -> HostInfo | None:
    address = split_host_port(text)
    return None if address is None else HostInfo(*address)
