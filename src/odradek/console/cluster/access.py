"""One identity's connections to a cluster and its services.

Each signed-in user has a separate `Access`, including the sampled history, so no page shows what the user's ACLs hide. All users of a
cluster without authentication share one.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping
from functools import cached_property
from typing import Final, final

import httpx

from odradek.client import Admin, AdminClient, Producer
from odradek.client.connection.core.address import Address
from odradek.client.errors import AuthenticationFailed
from odradek.client.producer.failures import log_failure
from odradek.console.cluster.counters import Counters
from odradek.console.cluster.drafts import Drafts
from odradek.console.cluster.job import Job
from odradek.console.cluster.monitor import Monitor
from odradek.console.cluster.services import Service
from odradek.console.cluster.shown_plans import ShownPlans
from odradek.console.cluster.status import service_locators
from odradek.console.flow.steps import GroupSteps
from odradek.console.flow.watcher import Watcher
from odradek.console.http.streaming import Download, Mailbox
from odradek.console.settings import ClusterSettings
from odradek.health.platform import Platform
from odradek.health.sample import Sample
from odradek.health.verdict import Verdict
from odradek.net.client_tls import certificates_context
from odradek.net.renewing_tls import trusting_context
from odradek.security.client_identity import ANONYMOUS
from odradek.serde import RegistryClient
from odradek.web.access.user_login import UserLogin
from odradek.web.kafka_credentials import connector_as

# A page reports an unreachable broker after this long.
READ_TIMEOUT_S: Final = 4
CHANGE_TIMEOUT_S: Final = 30
CLIENT_ID: Final = "odradek-console"
_REGISTRY_READS: Final = {"max.retries": "0", "http.connect.timeout.ms": "2000", "http.read.timeout.ms": "5000"}
_REGISTRY_CHANGES: Final = {**_REGISTRY_READS, "max.retries": "1", "retries.wait.ms": "200", "http.read.timeout.ms": "15000"}


@final
class Access:
    """Call `open` first. `admin` has a short timeout for reads, and `patient_admin` a long one for changes."""

    admin: AdminClient
    patient_admin: AdminClient
    monitor: Monitor

    def __init__(self, cluster: ClusterSettings, login: UserLogin | None = None) -> None:
        assert (login is not None) == cluster.requires_sign_in
        self.cluster = cluster
        self.login, self.principal = login, ANONYMOUS if login is None else login.principal
        self.user = None if login is None else login.principal.removeprefix("User:")
        # Why the latest connection failed to authenticate, if it did.
        self.rejection: str | None = None
        self.closed = asyncio.Event()
        # The latest drain or rebalance that this identity started, and the previous counters of each Streams instance.
        self.job: Job | None = None
        self.counters: dict[str, Counters] = {}
        # By the title and URL of the service.
        self.watchers: dict[tuple[str, str], Watcher] = {}
        self.group_steps = GroupSteps()
        self.plans = ShownPlans()
        self.drafts = Drafts()
        # By their ids. The limit of streams bounds both.
        self.mailboxes: dict[str, Mailbox] = {}
        self.downloads: dict[str, Download] = {}
        self._task: asyncio.Task[None] | None = None
        self._http: httpx.AsyncClient | None = None

    @property
    def interrupted(self) -> asyncio.Event:
        """The event that ends the streams."""
        return self.closed if self.login is None else self.login.lapsed

    async def open(self, *, is_always_sampled: bool = False) -> None:
        """Create the clients, without connecting. Raises SettingError or Misuse for invalid settings."""
        self._connector = connector_as(None, self.cluster.client) if self.login is None else self.login.connector
        admin = Admin(
            self.cluster.bootstrap, {"client.id": CLIENT_ID, "default.api.timeout.ms": READ_TIMEOUT_S * 1_000}, connector=self._connect
        )
        opened = asyncio.Event()
        self._task = asyncio.create_task(self._run(admin, opened, is_always_sampled), name=f"access to {self.cluster.name}")
        await opened.wait()

    async def close(self) -> None:
        """End the streams of this identity and close its connections."""
        self.closed.set()
        if self.login is not None:
            self.login.revoke()
        if self._task is not None:
            await self._task

    async def _run(self, admin: Admin, opened: asyncio.Event, is_always_sampled: bool) -> None:
        # The admin client has to be closed by the task that opened it, so no request can own it.
        async with admin as self.admin:
            self.patient_admin = AdminClient(self.admin.requester, CHANGE_TIMEOUT_S)
            self.monitor = Monitor(self.admin, is_always_sampled=is_always_sampled)
            self._platform = Platform(self.admin, self.monitor.history)
            self.dead_letters = self._platform.queue_finder
            opened.set()
            async with self.monitor:
                await self.closed.wait()
            await self._platform.close()
            if self.job is not None:
                await self.job.stop()
        await asyncio.gather(*(one.close() for one in self.watchers.values()))
        if self._http is not None:
            await self._http.aclose()
        for name in ("registry", "patient_registry"):
            if (registry := self.__dict__.get(name)) is not None:
                registry.close()

    def producer(self, record_bytes_max: int, compression: str | None = None) -> Producer:
        """A new producer, which the caller starts and closes."""
        limits = {"max.block.ms": 5_000, "request.timeout.ms": 10_000, "delivery.timeout.ms": 20_000, "max.request.size": record_bytes_max}
        codec = {} if compression is None else {"compression.type": compression}
        return Producer(
            self.cluster.bootstrap, {"client.id": CLIENT_ID, **limits, **codec}, connector=self._connect, on_failure=log_failure
        )

    async def verdict(self, sample: Sample) -> Verdict:
        """What `odradek status` would show this user."""
        authorization = None if self.login is None else self.login.credentials.authorization
        return await self._platform.check(service_locators(self.cluster, self._services_tls, authorization), sample=sample)

    def service(self, title: str, url: str) -> Service:
        if self._http is None:
            self._http = httpx.AsyncClient(verify=self._services_tls, trust_env=False)
        return Service(title, url, self._http, None if self.login is None else self.login.credentials.authorization, self._services_tls)

    @cached_property
    def _services_tls(self) -> ssl.SSLContext:
        file, certificates = self.cluster.services_ca, self.cluster.services_certificates
        return certificates_context(certificates) if certificates and not file else trusting_context(file)

    @cached_property
    def registry(self) -> RegistryClient | None:
        """The blocking registry client, or None if the cluster has no registry."""
        return self._registry_client(_REGISTRY_READS)

    @cached_property
    def patient_registry(self) -> RegistryClient | None:
        """The same with a long timeout, for changes and compatibility checks."""
        return self._registry_client(_REGISTRY_CHANGES)

    def _registry_client(self, timeouts: Mapping[str, str]) -> RegistryClient | None:
        cluster, login = self.cluster, self.login
        if cluster.registry is None:
            return None
        urls = cluster.registry.split(",")
        settings = {**timeouts, **cluster.registry_client}
        if cluster.services_ca is not None:
            settings["schema.registry.ssl.truststore.location"] = cluster.services_ca
        elif cluster.services_certificates and not any("ssl.truststore." in name for name in settings):
            settings["ssl.truststore.certificates"] = cluster.services_certificates
        if login is None:
            return RegistryClient(urls, settings)
        settings = login.credentials.registry_settings(urls, settings)
        # A token can be renewed while the client is in use.
        token = (lambda: login.credentials.secret) if settings.pop("bearer.auth.token", None) else None
        return RegistryClient(urls, settings, token=token)

    async def _connect(self, address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Clients report a failed authentication like any other unreachable broker, so it is recorded here."""
        try:
            streams = await self._connector(address)
        except AuthenticationFailed as error:
            self.rejection = str(error)
            raise
        self.rejection = None
        return streams
