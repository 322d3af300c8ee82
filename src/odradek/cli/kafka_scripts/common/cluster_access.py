"""The way of a script to its cluster: addresses and settings from the command line, and requests.

Like Kafka's scripts these wait for a broker that does not listen yet, because people have them wait for one that starts. They do not wait
for a name that nobody knows, and not where credentials are refused.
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
from odradek.client.errors import ClientError, DeadlinePassed, NoBrokerReached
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
    """A request as it stands, to the controller or to one broker; the response is the outcome, whatever errors it has inside."""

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
    """Every method raises ClientError."""

    def __init__(self, requester: Requester, timeout_s: float) -> None:
        self.requester = requester
        self.timeout_s = timeout_s

    async def topics(self, names: Iterable[str] | None = None) -> Cluster:
        """The brokers, and all topics or those with these names."""
        return await self.requester.cluster(names, self._deadline())

    async def ask(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """The outcome for each key."""
        return await self.requester.ask(call, keys, self._deadline())

    async def request(self, request: Message, response_type: type[ResponseType], *, broker_id: int | None = None) -> ResponseType:
        """The response to one request, of the controller or of one broker, which `topics` has to have named."""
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
    """Do `work` on the cluster that the options name; returns the exit code. `settings_file` is for scripts that name it otherwise.

    With `has_other_settings` the file is that of a node, too, and nothing is said of what a client does not know.

    Raises:
        OptionMistake: there is no such file, or no address.
        ClientError: the cluster cannot be reached, or refuses.
    """
    addresses = addresses_in(options.value(BOOTSTRAP) or "")
    settings = properties_in(settings_file or options.value(COMMAND_CONFIG))
    connector, timeout_s = _connector(settings, has_others=has_other_settings) if settings else (connect_plaintext, TIMEOUT_MS / 1_000)

    async def run() -> int:
        async with _reached(addresses, connector, timeout_s) as requester:
            return await work(ClusterAccess(requester, timeout_s))

    return asyncio.run(run())


def addresses_in(text: str) -> Sequence[Address]:
    """The addresses of `--bootstrap-server`, each with its port; raises OptionMistake."""
    try:
        if any(":" not in part for part in text.split(",") if part.strip()):
            raise Misuse(f"Invalid url in bootstrap.servers: {text}")
        return parse_addresses(text)
    except Misuse as error:
        raise OptionMistake(NO_CLIENT, str(error)) from error


def properties_in(name: str | None) -> Mapping[str, str]:
    """What the file of settings says; nothing where no file is named. Raises OptionMistake where it cannot be read."""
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
    """Only those that this client has, with a word on the others: people share one file between all of Kafka's scripts.

    Where it `has_others` on purpose, nothing is said of them.
    """
    unknown = sorted(given.keys() - table.keys())
    if unknown and not has_others:
        print(f"warning: no setting of this client: {', '.join(unknown)}", file=sys.stderr)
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
    """A cluster of which at least one broker has responded."""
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
            except NoBrokerReached as error:
                if refused:
                    raise refused[0] from error
                if not has_said and not await _is_any_known(addresses):
                    raise ClientError(f"No resolvable bootstrap urls given in bootstrap.servers: {error}") from error
                if deadline.remaining_s() <= PAUSE_S:
                    raise DeadlinePassed(f"Timed out waiting for a node assignment: {error}") from error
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
