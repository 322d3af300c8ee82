"""The connections of `apply` and `export`: the brokers, and those services that the command turns out to need."""

from __future__ import annotations

import argparse
import asyncio
import re
from collections.abc import Coroutine, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from functools import cached_property
from typing import TYPE_CHECKING, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.cli.common.chosen_cluster import connector_of
from odradek.cli.common.chosen_registry import chosen_registry
from odradek.cli.common.cluster_command import CLIENT_ID, add_cluster_arguments
from odradek.cli.common.context_services import ContextServices
from odradek.cli.common.service_usage import LOCAL, NONE, SETTING_BY_SERVICE, STATE_TOPIC_BY_SERVICE, default_url
from odradek.cli.connect.client import ConnectClient
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.core.keyed_call import K, Outcomes, V
from odradek.client.connection.secure_connector import credentials
from odradek.client.errors import Refused
from odradek.client.runtime.loop_time import RealTimeLoop
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.security.acl import AclOperation, ResourceKind
from odradek.security.sentences import action
from odradek.serde.registry_client import RegistryClient

if TYPE_CHECKING:
    from odradek.sql.client.connection import Connection

Response = TypeVar("Response", bound=Message)


def add_connection_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)
    parser.add_argument("--registry", metavar="URL", help=f"default: the context's; `{NONE}` if there is none")
    parser.add_argument("--connect", metavar="URL", help="the same for a Connect worker")
    parser.add_argument("--sql", metavar="URL", help=f"the same for a SQL server; `{LOCAL}` needs no server")


class Cluster:
    """`run` waits for a call of `admin`. A service is named `registry`, `connect` or `sql`."""

    def __init__(self, options: argparse.Namespace, stack: ExitStack) -> None:
        self.options = options
        self.timeout_s: float = options.timeout / 1_000
        self.addresses = parse_addresses(options.bootstrap)
        self.progress = status_line()
        self.run = stack.enter_context(asyncio.Runner(loop_factory=RealTimeLoop)).run
        self._stack = stack
        self._services = ContextServices(options)
        closing = AsyncExitStack()
        stack.callback(lambda: self.run(closing.aclose()))
        stack.callback(self.progress.clear)
        admin = connected(self.addresses, ClientIdentity(CLIENT_ID, VERSION), timeout_s=self.timeout_s, connector=connector_of(options))
        self.admin = self.run(closing.enter_async_context(admin))

    def topics(self) -> dict[str, TopicDescription]:
        return dict(self.run(self.admin.describe_topics(None)).topics)

    def request(self, request: Message, response: type[Response]) -> Response:
        """Send a request that the admin client has no method for."""
        connection = self.run(self.admin.requester.pool.to_any(self.timeout_s))
        return self.run(connection.request(request, response, self.timeout_s))

    @cached_property
    def user(self) -> str | None:
        """The caller's name, if it authenticates with a password."""
        try:
            return credentials(self._services.security)[0]
        except Misuse:
            return None

    @cached_property
    def has_authorizer(self) -> bool:
        try:
            self.run(self.admin.acls.list())
        except Refused as error:
            if error.code not in (ErrorCode.SECURITY_DISABLED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
                raise
            return error.code != ErrorCode.SECURITY_DISABLED
        return True

    def require_administrator(self, purpose: str) -> None:
        """For the requests that have no dry run. Reporting drift needs no such permission."""
        response = self.request(DescribeClusterRequest(include_cluster_authorized_operations=True), DescribeClusterResponse)
        if not self.options.check and not response.cluster_authorized_operations >> AclOperation.ALTER & 1:
            raise CommandFailed(f"you may not {purpose}", help_line="it needs an Alter ACL on the cluster")

    def require_on_topic(self, operation: AclOperation, topic: str) -> None:
        probe = MetadataRequest(
            topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False, include_topic_authorized_operations=True
        )
        if not self.options.check and not self.request(probe, MetadataResponse).topics[0].topic_authorized_operations >> operation & 1:
            raise CommandFailed(f"you may not {action(operation, ResourceKind.TOPIC, topic)}", help_line="`odradek acl test` shows why")

    def validate(self, dry_run: Coroutine[object, object, Outcomes[K, V]]) -> V | None:
        """Return the result of a dry run for one resource. With `--check`, a caller who may only read gets None."""
        try:
            return self.run(dry_run).single()
        except Refused as error:
            if self.options.check and error.code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
                return None
            raise

    def has(self, service: str) -> bool:
        if given := getattr(self.options, service):
            return bool(given != NONE)
        is_saved = SETTING_BY_SERVICE[service] in self.options.context_settings
        return is_saved or any(re.fullmatch(STATE_TOPIC_BY_SERVICE[service], name) for name in self.topics())

    def unknown_services(self, *services: str) -> list[str]:
        """A note on the services that `has` may miss, because ACLs hide their topics or they have other names."""
        flags = [f"--{one}" for one in services if not getattr(self.options, one) and not self.has(one)]
        return [f"these services were not found, and so not read: {', '.join(flags)}; pass each a URL or `{NONE}`"] if flags else []

    def _url(self, service: str) -> str:
        """The default ports serve only the default cluster, so a folder for another one is never applied to them."""
        url: str = (
            getattr(self.options, service) or self._services.url(SETTING_BY_SERVICE[service]) or default_url(self.options, service) or NONE
        )
        if url == NONE:
            raise CommandFailed(
                f"the folder or the cluster uses the service `{service}`, but its URL is not known",
                help_line=f"pass --{service} URL or save it in the context; --{service} {NONE} skips a service that is no longer used",
                code=ExitCode.WRONG_USAGE,
            )
        return url

    def _options_with(self, **more: str | None) -> argparse.Namespace:
        return argparse.Namespace(**vars(self.options) | more)

    def _check_cluster_id(self, service: str, served: object) -> None:
        if served != (own := self.run(self.admin.describe_cluster()).cluster_id):
            raise CommandFailed(
                f"the service `{service}` serves the cluster {served}, not {own}", help_line=f"check --{service} and the context"
            )

    @cached_property
    def registry(self) -> RegistryClient:
        return self._stack.enter_context(chosen_registry(self._options_with(registry=self._url("registry"), registry_config=None)))

    @cached_property
    def connect(self) -> ConnectClient:
        worker = ConnectClient(self._options_with(url=self._url("connect"), user=None, tls_ca=None))
        self._check_cluster_id("connect", worker.ask("GET").get("kafka_cluster_id"))
        return worker

    @cached_property
    def sql(self) -> Connection:
        from odradek.cli.apply.sql import open_sql
        from odradek.sql.client.remote import Remote

        server = None if self.options.sql == LOCAL else self._url("sql")
        registry = self._url("registry") if server is None and self.has("registry") else None
        connection = self._stack.enter_context(open_sql(self.options, server, registry))
        if isinstance(connection.backend, Remote):
            self._check_cluster_id("sql", connection.backend.info().get("kafkaClusterId"))
        return connection


@contextmanager
def open_cluster(options: argparse.Namespace) -> Iterator[Cluster]:
    with ExitStack() as stack:
        yield Cluster(options, stack)
