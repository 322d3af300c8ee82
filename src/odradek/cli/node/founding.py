"""Lets empty machines that all have the same `--join` list agree to create one cluster.

Only the first machine of the list creates it, and only when every other one confirms that it is new: it has no data and no member file.
A machine that is down or has data confirms nothing, so a replaced first machine waits for its cluster, however long that is down.

A new machine confirms by sending one line to each connection on its controller port. The client port stays closed for health checks.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, closing, nullcontext, suppress
from typing import Final

from odradek.broker.loopback import hosts_to_bind
from odradek.cli.node.cluster_search import ClusterUnreachable, FoundCluster, find_cluster
from odradek.cli.problems import CommandFailed
from odradek.client.connection.core.address import Address
from odradek.supervisor.node_defaults import controller_port, internal_port

log = logging.getLogger("odradek.cli")

PROBE_TIMEOUT_S: Final = 3.0
CHECK_INTERVAL_S: Final = 0.5
LOG_INTERVAL_S: Final = 30.0
_CONFIRMATION_START: Final = b"odradek: new machine of "


async def await_cluster(
    listed: Sequence[Address], own: Address, login: Mapping[str, str], *, bound: Address | None = None, has_internal_ports: bool = False
) -> FoundCluster | None:
    """Wait until the cluster of the `listed` machines responds, or return None when the new machine `own` is to create it.

    `bound` is the address at which this machine listens, if `own` is forwarded to it.

    Raises:
        CommandFailed: the controller port is in use, or the machines belong to several clusters.
    """
    others = [address for address in listed if address != own]
    confirmation = _confirmation(listed)
    is_first = own == listed[0]
    clock = asyncio.get_running_loop().time
    next_log_s = clock()
    async with nullcontext() if is_first else _confirming(bound or own, confirmation):
        while True:
            try:
                return await find_cluster(await internal_addresses(others) if has_internal_ports else others, login)
            except ClusterUnreachable as failure:
                reason = failure.what
            lines = await asyncio.gather(*(_line_from(Address(host, controller_port(port))) for host, port in others))
            missing = [address for address, line in zip(others, lines, strict=True) if line != confirmation]
            if is_first and not missing:
                return None
            if clock() >= next_log_s:
                next_log_s = clock() + LOG_INTERVAL_S
                extra = {"machines": ",".join(map(str, missing)), "reason": reason}
                log.warning(
                    "waiting for the other machines of --join",
                    extra={**extra, "help": "start them with the same --join list, and open their controller ports"},
                )
            await asyncio.sleep(CHECK_INTERVAL_S)


async def listening_nodes(addresses: Collection[Address]) -> list[Address]:
    """The addresses at which something other than a waiting new machine accepts connections. This needs no credentials."""
    lines = await asyncio.gather(*map(_line_from, addresses))
    return [
        address for address, line in zip(addresses, lines, strict=True) if line is not None and not line.startswith(_CONFIRMATION_START)
    ]


async def internal_addresses(listed: Sequence[Address]) -> list[Address]:
    """Where to query each machine: at the internal port of `--advertise` if it has one, because its client port leads elsewhere."""
    internal = [Address(host, internal_port(port)) for host, port in listed]
    listening = await listening_nodes(internal)
    return [preferred if preferred in listening else address for address, preferred in zip(listed, internal, strict=True)]


def _confirmation(listed: Sequence[Address]) -> bytes:
    """The line depends on the list and its order, so machines that disagree about the first one create nothing."""
    digest = hashlib.sha256(",".join(map(str, listed)).lower().encode()).hexdigest()
    return _CONFIRMATION_START + f"{digest}\n".encode()


@asynccontextmanager
async def _confirming(own: Address, confirmation: bytes) -> AsyncIterator[None]:
    def confirm(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(confirmation)
        writer.close()

    port = controller_port(own.port)
    try:
        server = await asyncio.start_server(confirm, hosts_to_bind(own.host)[0], port)
    except OSError as error:
        raise CommandFailed(f"cannot listen on port {port} of {own.host}: {error.strerror}", help_line="check --host and --port") from error
    with closing(server):
        yield


async def _line_from(address: Address) -> bytes | None:
    """The line that a server sends first, which is empty for a node. None means that nothing accepts connections."""
    line = None
    # ValueError is for a line that exceeds the reader's limit.
    with suppress(OSError, ValueError):
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(*address)
            line = b""
            with closing(writer):
                # A node then closes the connection instead of waiting for a request.
                writer.write_eof()
                line = await reader.readline()
    return line
