"""Connects a script to its cluster, using the addresses and settings on the command line, and sends its requests.

Like Kafka's scripts, these wait for a broker that is not listening yet, because users rely on that to wait for startup. They fail
immediately on an unresolvable host name or an authentication failure.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, Generic, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, OdradekError
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address, parse_addresses
from odradek.client.connection.core.cluster import Cluster
from odradek.client.connection.core.keyed_call import ApiResult, Ask, Call, K, Lookup, Outcomes, RetryRule, V
from odradek.client.connection.core.lookups import ControllerLookup, KnownBroker
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import ClientError, NoBrokersAvailable, OperationTimedOut
from odradek.protocol.message import Message

ResponseType = TypeVar("ResponseType", bound=Message)

BOOTSTRAP: Final = "bootstrap-server"
COMMAND_CONFIG: Final = "command-config"
NO_CLIENT: Final = "Failed to create new KafkaAdminClient"
# `default.api.timeout.ms` of Kafka's clients.
TIMEOUT_MS: Final = 60_000
PAUSE_S: Final = 0.25
_CONTROLLER_RULE: Final = RetryRule(elsewhere=frozenset({ErrorCode.NOT_CONTROLLER}))
_ONLY: Final = "request"


@final
class SingleRequest(Generic[ResponseType]):
    """Sends one prebuilt request to the controller or a broker. The result is the whole response; only its top-level error is checked."""

    def __init__(self, request: Message, response_type: type[ResponseType], broker_id: int | None) -> None:
        self.lookup: Lookup[str] = ControllerLookup() if broker_id is None else KnownBroker(lambda _: broker_id)
        self._request = request
        self._response_type = response_type

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        yield Ask(self._request, self._response_type, list(keys))

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, ResponseType]:
        assert isinstance(response, self._response_type)
        api_result: ApiResult[str, ResponseType] = ApiResult()
        code = getattr(response, "error_code", ErrorCode.NONE)
        if code == ErrorCode.NONE:
            api_result.done[_ONLY] = response
        else:
            api_result.add_error(_ONLY, code, getattr(response, "error_message", None), _CONTROLLER_RULE)
        return api_result


@final
class ClusterAccess:
    """A script's connection to the cluster. Every method can raise ClientError."""

    def __init__(self, requester: Requester, timeout_s: float) -> None:
        self.requester = requester
        self.timeout_s = timeout_s

    async def topics(self, names: Iterable[str] | None = None) -> Cluster:
        """Return the metadata of the brokers and of the named topics, or of all topics if `names` is None."""
        return await self.requester.cluster(names, self._deadline())

    async def ask(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """Run an admin call and return the outcome for each key."""
        return await self.requester.ask(call, keys, self._deadline())

    async def request(self, request: Message, response_type: type[ResponseType], *, broker_id: int | None = None) -> ResponseType:
        """Send one request to the controller, or to a broker that an earlier `topics` call has discovered."""
        call = SingleRequest(request, response_type, broker_id)
        return (await self.requester.ask(call, [_ONLY], self._deadline())).single()

    def _deadline(self) -> Deadline:
        return Deadline.after(self.timeout_s)


def on_cluster(
    options: Options,
    work: Callable[[ClusterAccess], Awaitable[int]],
    *,
    settings_file: str | None = None,
    has_other_settings: bool = False,
) -> int:
    """Run `work` on the cluster that the options name, and return the exit code.

    `settings_file` overrides `--command-config`, for scripts that also have another option for it. With `has_other_settings`, the file is
    also a node's configuration, so unknown settings cause no warning.

    Raises:
        OptionMistake: the settings file or the address is missing.
        ClientError: the cluster is unreachable or rejects a request.
    """
    addresses = addresses_in(options.value(BOOTSTRAP) or "")
    settings = properties_in(settings_file or options.value(COMMAND_CONFIG))
    connector, timeout_s = _connector(settings, has_others=has_other_settings) if settings else (connect_plaintext, TIMEOUT_MS / 1_000)

    async def run() -> int:
        async with _reached(addresses, connector, timeout_s) as requester:
            return await work(ClusterAccess(requester, timeout_s))

    return asyncio.run(run())


def addresses_in(text: str) -> Sequence[Address]:
    """Parse `--bootstrap-server`, requiring a port in each address. Raises OptionMistake."""
    try:
        if any(":" not in part for part in text.split(",") if part.strip()):
            raise Misuse(f"Invalid url in bootstrap.servers: {text}")
        return parse_addresses(text)
    except Misuse as error:
        raise OptionMistake(NO_CLIENT, str(error)) from error


def properties_in(name: str | None) -> Mapping[str, str]:
    """Read a properties file, or return no settings if `name` is None. Raises OptionMistake if the file is unreadable."""
    if name is None:
        return {}
    from odradek.config.properties_file import parse_properties_file

    try:
        return parse_properties_file(name, Path(name).read_bytes()).properties
    except OSError as error:
        raise OptionMistake(name, error.strerror) from error
    except ValueError as error:
        raise OptionMistake(name, str(error)) from error


def known_settings(given: Mapping[str, str], table: Mapping[str, object], *, has_others: bool = False) -> dict[str, str]:
    """Return the settings that this client knows. Others cause only a warning, because users share one file among all of Kafka's scripts.

    `has_others` suppresses the warning.
    """
    unknown = sorted(given.keys() - table.keys())
    if unknown and not has_others:
        print(f"warning: unknown client settings: {', '.join(unknown)}", file=sys.stderr)
    return {name: value for name, value in given.items() if name in table}


def _connector(given: Mapping[str, str], *, has_others: bool) -> tuple[Connector, float]:
    from odradek.client.connection.connector import connector_for
    from odradek.config.client.common_settings import COMMON_SETTINGS
    from odradek.config.settings import Settings

    timeout_ms = given.get("default.api.timeout.ms", str(TIMEOUT_MS))
    table = {setting.name: setting for setting in COMMON_SETTINGS}
    try:
        own = {name: one for name, one in given.items() if name != "default.api.timeout.ms"}
        settings = Settings.of(table, known_settings(own, table, has_others=has_others))
        return connector_for(settings), int(timeout_ms) / 1_000
    except (OdradekError, ValueError) as error:
        raise OptionMistake(NO_CLIENT, str(error)) from error


@asynccontextmanager
async def _reached(addresses: Sequence[Address], connector: Connector, timeout_s: float) -> AsyncIterator[Requester]:
    """Wait until at least one broker responds, and yield a requester for the cluster."""
    refused: list[ClientError] = []

    async def noting(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        try:
            return await connector(address)
        except ClientError as error:
            refused.append(error)
            raise

    async with NodePool(addresses, ClientIdentity("odradek-kafka-scripts", VERSION), connector=noting) as pool:
        deadline = Deadline.after(timeout_s)
        has_said = False
        while True:
            try:
                await pool.to_any(deadline.remaining_s())
                break
            except NoBrokersAvailable as error:
                if refused:
                    raise refused[0] from error
                if not has_said and not await _is_any_known(addresses):
                    raise ClientError(f"No resolvable bootstrap urls given in bootstrap.servers: {error}") from error
                if deadline.remaining_s() <= PAUSE_S:
                    raise OperationTimedOut(f"Timed out waiting for a node assignment: {error}") from error
                if not has_said:
                    print(f"waiting for {error}", file=sys.stderr)
                has_said = True
                await asyncio.sleep(PAUSE_S)
        yield Requester(pool)


async def _is_any_known(addresses: Sequence[Address]) -> bool:
    for address in addresses:
        try:
            await asyncio.get_running_loop().getaddrinfo(address.host, address.port)
        except socket.gaierror:
            continue
        return True
    return False
