"""Finds the process that listens on a local port, so that an "address in use" error can name it.

Linux lists the listening sockets with their inodes in `/proc/net/tcp` and `tcp6`, and each process's open sockets under `/proc/<pid>/fd`.
The result is None for another user's process, and on systems without `/proc`.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from odradek.base.path_checks import path_exists
from odradek.base.quick_dataclass import dataclass

# TCP_LISTEN in the kernel's numbering (include/net/tcp_states.h).
LISTENING: Final = "0A"
COMMAND_CHARACTERS_MAX: Final = 80


@dataclass(frozen=True, slots=True)
class PortOwner:
    """A listening process. `command` is its shortened command line, and `data` has the log directories that it has locked."""

    process_id: int
    command: str
    data: tuple[str, ...] = ()

    def __str__(self) -> str:
        process = f"process {self.process_id} ({self.command})"
        return f"{process}, a node with its data in {' and '.join(self.data)}," if self.data else process


def owner_of(port: int, *, proc: Path = Path("/proc")) -> PortOwner | None:
    """The process that listens on `port`, or None if it is not visible."""
    inodes = set(_listening_inodes(port, proc))
    if not inodes:
        return None
    wanted = {f"socket:[{inode}]" for inode in inodes}
    for process in proc.glob("[0-9]*"):
        targets = list(_open_files(process))
        if wanted.intersection(targets):
            return PortOwner(int(process.name), _command_of(process), tuple(sorted(_log_directories(targets))))
    return None


def _listening_inodes(port: int, proc: Path) -> Iterator[str]:
    for table in ("tcp", "tcp6"):
        try:
            lines = (proc / "net" / table).read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        for words in (line.split() for line in lines):
            # The second word is the local address as hexadecimal ADDRESS:PORT, the fourth the state, the tenth the inode.
            if words[3] == LISTENING and int(words[1].rpartition(":")[2], 16) == port:
                yield words[9]


def _open_files(process: Path) -> Iterator[str]:
    try:
        entries = list((process / "fd").iterdir())
    except OSError:
        return
    for entry in entries:
        try:
            yield os.readlink(entry)
        except OSError:
            continue


def _log_directories(targets: Iterable[str]) -> Iterator[str]:
    """An Odradek or Apache Kafka node keeps a `.lock` file open in each log directory."""
    for path in map(Path, targets):
        if path.name == ".lock" and path_exists(path.parent / "meta.properties"):
            yield str(path.parent)


def _command_of(process: Path) -> str:
    try:
        words = (process / "cmdline").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return "unknown"
    return " ".join(filter(None, words))[:COMMAND_CHARACTERS_MAX]
