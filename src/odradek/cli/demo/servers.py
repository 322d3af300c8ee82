"""Runs the demo's node and servers as an `odradek up --all` process on loopback."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, final

from odradek.base.process.own_program import own_program
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.supervisor.address_table import address_table, psql_url
from odradek.supervisor.client_listener import HOST_DEFAULT, PORT_DEFAULT
from odradek.supervisor.free_ports import free_node_ports, free_server_port
from odradek.supervisor.server_kinds import KINDS, POSTGRES_PORT_DEFAULT, ServerKind

STOP_S: Final = 30.0
LOG_LINES_SHOWN: Final = 10


@final
@dataclass(frozen=True, slots=True)
class Addresses:
    node_port: int
    ports: Mapping[ServerKind, int]
    postgres_port: int
    streams_port: int

    @property
    def bootstrap(self) -> str:
        return f"{HOST_DEFAULT}:{self.node_port}"

    def url(self, kind: ServerKind) -> str:
        return f"http://{HOST_DEFAULT}:{self.ports[kind]}"

    @property
    def postgres_url(self) -> str:
        return psql_url(HOST_DEFAULT, self.postgres_port)

    def table(self) -> str:
        return address_table(self.bootstrap, {kind: self.url(kind) for kind in self.ports}, self.postgres_url)


def choose_addresses(named: Mapping[str, int], *, free_ports: bool) -> Addresses:
    """`named` has the ports of the options, where 0 means any. Each other server gets its default port if that is available.

    Raises:
        CommandFailed: a named port is in use, or is named twice.
    """
    taken = [port for port in named.values() if port]
    if repeated := [port for port in taken if taken.count(port) > 1]:
        raise CommandFailed(f"port {repeated[0]} is given for two servers", code=ExitCode.WRONG_USAGE)

    def choose(option: str, default: int, find: Callable[..., int]) -> int:
        if wanted := named.get(option):
            if find(preferred=wanted) != wanted:
                raise CommandFailed(f"port {wanted} is not available", help_line=f"choose another port with --{option}")
            return wanted
        is_any = free_ports or option in named or default in taken
        taken.append(find(preferred=None if is_any else default))
        return taken[-1]

    server_port = partial(free_server_port, HOST_DEFAULT, taken)
    node_port = choose("port", PORT_DEFAULT, partial(free_node_ports, 1))
    ports = {kind: choose(f"{kind.name}-port", kind.port_default, server_port) for kind in KINDS}
    postgres_port = choose("postgres-port", POSTGRES_PORT_DEFAULT, server_port)
    return Addresses(node_port, ports, postgres_port, streams_port=server_port())


@final
class Servers:
    """The `up` process."""

    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self._process = process
        self._log = log

    async def wait_until_ready(self) -> None:
        """Wait for the last ready line. Raises CommandFailed if the process exits first."""
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            if KINDS[-1].ready_text.encode() in line:
                return
        await self.watch()

    async def watch(self) -> None:
        """Raise CommandFailed when the process exits."""
        assert self._process.stdout is not None
        await self._process.stdout.read()
        code = await self._process.wait()
        lines = self._log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
        raise CommandFailed(
            f"the demo's servers exited with status {code}", why="\n".join(lines), help_line="run `odradek up --all` to see their log"
        )


@asynccontextmanager
async def running_servers(addresses: Addresses, directory: Path) -> AsyncIterator[Servers]:
    """Start the servers with their data in `directory`, and stop them after the block."""
    log = directory / "servers.log"
    with log.open("wb") as errors:
        # A separate process group keeps Ctrl-C from stopping the servers before their clients.
        process = await asyncio.create_subprocess_exec(
            *own_program("odradek", *_arguments(addresses, directory)),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            process_group=0,
        )
    try:
        yield Servers(process, log)
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
        try:
            await asyncio.wait_for(process.wait(), STOP_S)
        except TimeoutError:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()


def _arguments(addresses: Addresses, directory: Path) -> Iterator[str]:
    yield from ("up", "--all", "--data", str(directory / "data"), "--port", str(addresses.node_port))
    yield from ("--postgres-port", str(addresses.postgres_port), "--streams", f"http://{HOST_DEFAULT}:{addresses.streams_port}")
    # Retention bounds the topics of a demo that is left running.
    yield from ("--set", "log.retention.bytes=67108864", "--set", "log.segment.bytes=16777216")
    # The demo's data is temporary.
    yield from ("--set", "write.caching=true")
    for kind, port in addresses.ports.items():
        yield from (f"--{kind.name}-port", str(port))
