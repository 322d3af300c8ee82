"""Checks the path to one port step by step: DNS resolution, TCP connection, protocol and authentication."""

from __future__ import annotations

import asyncio
import socket
import time
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.cli.doctor.authentication_checks import OPEN, ClientLogin, login_ailment, mismatch
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.port_inspection import Spoken, Stranger, apis_for_client, inspect_port
from odradek.client.admin.requests import PROMPT_S_MAX
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.negotiation import BrokerVersions
from odradek.protocol.messages.fetch import FetchRequest
from odradek.protocol.messages.metadata import MetadataRequest
from odradek.protocol.messages.produce import ProduceRequest

# The most IP addresses tried per host name.
NUMBERS_MAX: Final = 8

SILENT_PORT_HELP = "check the port; a broker does not respond while it has no free file descriptors or has reached max.connections"


@final
@dataclass(frozen=True, slots=True)
class _Reached:
    """The IP addresses tried for a host. The last one accepted the connection."""

    numbers: list[str]

    def hint(self, address: Address) -> str | None:
        """Return a warning for clients that try only the first address, if that address failed."""
        if len(self.numbers) == 1:
            return None
        first, there = self.numbers[0], self.numbers[-1]
        return (
            f"{address.host} resolves to {first} first, where nothing is listening: use {there} in clients that try only one address, or "
            f"add {first} to the broker's listeners"
        )


async def check_port(address: Address, timeout_s: float, login: ClientLogin = OPEN) -> Finding:
    """Check whether a client with these security settings can reach a Kafka broker at `address`."""
    reached = await _reach(address, timeout_s)
    if isinstance(reached, Finding):
        return reached
    # A broker logs each probe that does not match its security protocol, so the port is probed only if the client's settings fail.
    if login.protocol != OPEN.protocol:
        started_s = time.monotonic()
        apis = await apis_for_client(address, login.connector, timeout_s)
        if apis:
            accepted = Finding(f"{address} accepts this client", reached.hint(address), is_hint=True)
            return _check_versions(address, Spoken(login.is_tls, apis)) or accepted
        if time.monotonic() - started_s >= timeout_s:
            # The port has had its time, and would take as long again for each probe.
            timeout_s = min(timeout_s, PROMPT_S_MAX)
    spoken = await inspect_port(address, timeout_s)
    if spoken is Stranger.HTTP:
        return Finding(
            f"{address} speaks HTTP", "this is the port of a schema registry, Connect or a web console; brokers usually listen on 9092"
        )
    if not isinstance(spoken, Spoken):
        return Finding(
            f"{address}: the port is open, but does not speak the Kafka protocol",
            SILENT_PORT_HELP,
        )
    ailment = _check_versions(address, spoken) or mismatch(address, spoken, login) or await login_ailment(address, spoken, login, timeout_s)
    if ailment is not None:
        return ailment
    how = "speaks the Kafka protocol and requires no authentication" if login.protocol == OPEN.protocol else "accepts this client"
    return Finding(f"{address} {how}", reached.hint(address), is_hint=True)


async def _reach(address: Address, timeout_s: float) -> _Reached | Finding:
    """Try each resolved IP address in order."""
    try:
        async with asyncio.timeout(timeout_s):
            found = await asyncio.get_running_loop().getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    except TimeoutError:
        return Finding(f"{address}: the DNS server does not respond", "check the network, or use an IP address")
    except OSError:
        return Finding(
            f"{address}: cannot resolve {address.host}",
            "check the spelling; a container name resolves only inside its network, so from outside use a published port",
        )
    numbers = list(dict.fromkeys(str(one[4][0]) for one in found))[:NUMBERS_MAX]
    errors: list[OSError] = []
    for count, number in enumerate(numbers, 1):
        try:
            async with asyncio.timeout(timeout_s):
                _, writer = await asyncio.open_connection(number, address.port)
        except OSError as error:  # Includes TimeoutError
            errors.append(error)
            continue
        writer.close()
        return _Reached(numbers[:count])
    # Show the resolved addresses unless the host is already an IP address.
    where = str(address) if numbers == [address.host] else f"{address} ({', '.join(numbers)})"
    return _unreached(where, errors, timeout_s)


def _unreached(where: str, errors: list[OSError], timeout_s: float) -> Finding:
    if any(isinstance(error, TimeoutError) for error in errors):
        return Finding(f"{where}: no response within {timeout_s:g} s", "check the address and any firewall")
    if any(isinstance(error, ConnectionRefusedError) for error in errors):
        return Finding(f"{where}: nothing is listening", "start the broker, or use the port that it prints at startup")
    return Finding(f"{where}: {(errors[0].strerror or str(errors[0])).lower()}", "check the network")


def _check_versions(address: Address, spoken: Spoken) -> Finding | None:
    """Check that the broker and the client share a version of Metadata, Produce and Fetch."""
    if not spoken.apis:
        return None
    range_by_key = {api.api_key: api for api in spoken.apis}
    if MetadataRequest.API_KEY not in range_by_key:
        return Finding(f"{address} is a controller port", "use a broker port: the first of its listeners, usually 9092")
    versions = BrokerVersions(spoken.apis)
    for request in (MetadataRequest, ProduceRequest, FetchRequest):
        announced = range_by_key.get(request.API_KEY)
        if announced is None or versions.greatest_common(request) is not None:
            continue
        if announced.max_version < request.VERSION_MIN:
            return Finding(
                f"{address} is older than Kafka 2.1: it supports {request.NAME} up to version {announced.max_version}, and this client "
                f"needs at least {request.VERSION_MIN}",
                "upgrade the broker, or use an older client",
            )
        return Finding(
            f"{address} is too new: it requires {request.NAME} version {announced.min_version} or later, and this client supports up to "
            f"{request.VERSION_MAX}",
            "upgrade Odradek from the checkout or URL that you installed it from",
        )
    return None
