"""The connections of `apply` and `export`: the brokers, and those services that the command turns out to need."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Coroutine, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, contextmanager
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, TypeVar

from odradek.apply.errors import ApplyError, InvalidFolder
from odradek.apply.options import Options, Progress, Target
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, SettingError
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.admin.core.acl_calls import operations_in
from odradek.client.admin.requests import Questions
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.core.keyed_call import Call, K, Outcomes, V
from odradek.client.connection.secure_connector import credentials
from odradek.client.errors import BrokerError
from odradek.client.runtime.loop_time import RealTimeLoop
from odradek.config.client.context_settings import BOOTSTRAP_SERVERS, CONNECT_URL, registry_client_name
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.security.acl import AclFilter, AclOperation, ResourceKind
from odradek.serde.errors import RegistryRefused, RegistryUnreachable, SubjectError
from odradek.serde.registry_client import RegistryClient
from odradek.toolkit.topic_losses import record_counts
from odradek.web.clients.connect import WorkerClient, explicit_login
from odradek.web.clients.context import LOGIN_HINT, ServiceContext
from odradek.web.clients.usage import LOCAL, NONE, SETTING_BY_SERVICE, STATE_TOPIC_BY_SERVICE, default_url

if TYPE_CHECKING:
    from odradek.sql.client.connection import Connection

CLIENT_ID: Final = "odradek-cli"

Response = TypeVar("Response", bound=Message)


class Cluster:
    """`run` waits for a call of `admin`. A service is named `registry`, `connect` or `sql`."""

    def __init__(self, target: Target, options: Options, progress: Progress, stack: ExitStack) -> None:
        self.target = target
        self.options = options
        self.progress = progress
        self.timeout_s = target.timeout_s
        self.given_urls = {"registry": target.registry, "connect": target.connect, "sql": target.sql}
        self._runner = stack.enter_context(asyncio.Runner(loop_factory=RealTimeLoop))
        self._stack = stack
        # A context's own address decides whether the services on the default ports are its own.
        self._services = ServiceContext({BOOTSTRAP_SERVERS: target.bootstrap, **target.config})
        closing = AsyncExitStack()
        stack.callback(lambda: self.run(closing.aclose()))
        stack.callback(progress.clear)
        self.admin = self.run(closing.enter_async_context(self.new_admin()))

    def new_admin(self) -> AbstractAsyncContextManager[AdminClient]:
        """A client with separate connections, which any event loop can open."""
        addresses = parse_addresses(self.target.bootstrap)
        connector = connector_for(self._services.security)
        return connected(addresses, ClientIdentity(CLIENT_ID, VERSION), timeout_s=self.timeout_s, connector=connector)

    def run(self, call: Coroutine[object, object, V]) -> V:
        return self._runner.run(call)

    def topics(self) -> dict[str, TopicDescription]:
        return dict(self.run(self.admin.describe_topics(None)).topics)

    def record_counts(self, topics: Collection[TopicDescription]) -> dict[str, int]:
        return self.run(record_counts(self.admin, topics, timeout_s=self.timeout_s))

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
            self.run(self.admin.acls.list(AclFilter(resource=ResourceKind.CLUSTER)))
        except BrokerError as error:
            if error.code not in (ErrorCode.SECURITY_DISABLED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
                raise
            return error.code != ErrorCode.SECURITY_DISABLED
        return True

    def each(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """Send a batch that the admin client has no method for."""
        return self.run(self.questions.each(call, keys))

    @property
    def questions(self) -> Questions:
        return Questions(self.admin.requester, self.timeout_s)

    @cached_property
    def _cluster_operations(self) -> int:
        request = DescribeClusterRequest(include_cluster_authorized_operations=True)
        return self.request(request, DescribeClusterResponse).cluster_authorized_operations

    def allows(self, operation: AclOperation) -> bool:
        """Whether the caller has this permission on the cluster. Unlike a denied request, this leaves no entry in the audit log."""
        return operation in operations_in(self._cluster_operations)

    def require_administrator(self, purpose: str) -> None:
        """For the requests that have no dry run. Reporting drift needs no such permission."""
        if not self.options.read_only and not self.allows(AclOperation.ALTER):
            raise ApplyError(f"you may not {purpose}", help_line="it needs an Alter ACL on the cluster")

    def denied_topics(self, operation: AclOperation, topics: Collection[str]) -> set[str]:
        allowed = self.run(self.admin.acls.topic_operations(topics))
        return {topic for topic in topics if operation not in allowed[topic]}

    def rejections(self, dry_run: Outcomes[K, V]) -> dict[K, BrokerError]:
        """Return the errors of a dry run. With `read_only`, a denial is not one. Raises any error that is not a broker's response."""
        found = {}
        for key, error in dry_run.refused.items():
            if not isinstance(error, BrokerError):
                raise error
            is_denial = error.code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
            if not (is_denial and self.options.read_only):
                found[key] = error
        return found

    def has(self, service: str) -> bool:
        if given := self.given_urls[service]:
            return given != NONE
        is_saved = SETTING_BY_SERVICE[service] in self.target.config
        return is_saved or any(re.fullmatch(STATE_TOPIC_BY_SERVICE[service], name) for name in self.topics())

    def unknown_services(self, *services: str) -> list[str]:
        """A note on the services that `has` may miss, because ACLs hide their topics or they have other names."""
        flags = [f"--{one}" for one in services if not self.given_urls[one] and not self.has(one)]
        return [f"these services were not found, and so not read: {', '.join(flags)}; pass each a URL or `{NONE}`"] if flags else []

    def _url(self, service: str) -> str:
        """The default ports serve only the default cluster, so a folder for another one is never applied to them."""
        url: str = (
            self.given_urls[service]
            or self._services.url(SETTING_BY_SERVICE[service])
            or default_url(self.target.bootstrap, service)
            or NONE
        )
        if url == NONE:
            raise InvalidFolder(
                f"the folder or the cluster uses the service `{service}`, but its URL is not known",
                help_line=f"pass --{service} URL or save it in the context; --{service} {NONE} skips a service that is no longer used",
            )
        return url

    def _check_cluster_id(self, service: str, served: object) -> None:
        if served != (own := self.run(self.admin.describe_cluster()).cluster_id):
            raise ApplyError(
                f"the service `{service}` serves the cluster {served}, not {own}", help_line=f"check --{service} and the context"
            )

    @cached_property
    def registry(self) -> RegistryClient:
        url = self._url("registry")
        # Retry, because a registry that just started may have no leader yet, but briefly, so that a mistyped address fails fast.
        settings = self._services.registry_client_settings(url, {"max.retries": "4", "retries.wait.ms": "200"})
        try:
            client = RegistryClient(url, {registry_client_name(name): text for name, text in settings.items()})
        except (Misuse, SettingError) as error:
            raise InvalidFolder(f"--registry: {error}") from error
        return self._stack.enter_context(client)

    @cached_property
    def connect(self) -> WorkerClient:
        url = self._url("connect")
        worker = WorkerClient(url, self._services.tls(CONNECT_URL, url), explicit_login(url) or self._services.login(CONNECT_URL, url))
        self._check_cluster_id("connect", worker.ask("GET").get("kafka_cluster_id"))
        return worker

    @cached_property
    def sql(self) -> Connection:
        from odradek.apply.sql_connection import local_connection, remote_connection

        if self.target.sql == LOCAL:
            registry = self._url("registry") if self.has("registry") else None
            return self._stack.enter_context(local_connection(self.target, self._services, registry))
        connection, cluster_id = remote_connection(self._url("sql"), self._services)
        self._stack.enter_context(connection)
        self._check_cluster_id("sql", cluster_id)
        return connection


@contextmanager
def open_cluster(target: Target, options: Options, progress: Progress) -> Iterator[Cluster]:
    with ExitStack() as stack:
        try:
            yield Cluster(target, options, progress, stack)
        except SubjectError as error:
            raise ApplyError(str(error), help_line=error.remedy) from error
        except RegistryRefused as error:
            raise ApplyError(str(error), help_line=LOGIN_HINT if error.refusal.status == HTTPStatus.UNAUTHORIZED else None) from error
        except RegistryUnreachable as error:
            raise ApplyError(str(error), help_line="use --registry URL for another address, or `odradek registry` to start one") from error


def require_described(topic: str, error_code: int) -> None:
    """Check a topic's error code from a metadata response."""
    if error_code != ErrorCode.NONE:
        raise ApplyError(f'topic "{topic}" cannot be described: {BrokerError(error_code)}')
