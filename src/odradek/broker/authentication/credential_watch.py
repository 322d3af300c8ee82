"""The background tasks that renew the node's certificate, warn of expiring ones, and follow a rotation of the cluster secret."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Final, Protocol, final

from odradek.base.clock import Clock
from odradek.base.prometheus import Family
from odradek.broker.authentication.accepted_secrets import AcceptedSecrets
from odradek.broker.authentication.certificate_renewal import CertificateRenewal
from odradek.broker.authentication.login_modules import login_options
from odradek.broker.authentication.tls_contexts import TlsContexts
from odradek.config.broker.listeners import inter_broker_listener_name
from odradek.config.broker.own_settings import CLUSTER_SECRET_FOLDER, SSL_RENEWAL_AUTHORITY
from odradek.config.settings import Settings
from odradek.net.expiry_warnings import ExpiryWarnings
from odradek.security.certificate_expiry import CertificateExpiry, expiry_families
from odradek.security.cluster_secret import secret_id

CERTIFICATES_INTERVAL_S: Final = 10.0
SECRETS_INTERVAL_S: Final = 1.0
# The description has to fit in a protocol string of 32 KiB.
DESCRIBED_CERTIFICATES_MAX: Final = 5
DESCRIBED_NAME_LENGTH_MAX: Final = 250


class _Tasks(Protocol):
    """The part of `broker.background.Background` that is needed here."""

    def keep(self, work: Callable[[], Coroutine[object, None, None]], *, name: str) -> asyncio.Task[None]: ...


@final
class CredentialWatch:
    """`contexts` are those of the listeners and of the connections to other nodes."""

    def __init__(self, settings: Settings, contexts: Sequence[TlsContexts], clock: Clock) -> None:
        """Raises SettingError."""
        self._contexts = contexts
        self._clock = clock
        self._tasks: list[asyncio.Task[None]] = []
        self._renewal = CertificateRenewal(settings) if settings[SSL_RENEWAL_AUTHORITY] else None
        self._warnings = ExpiryWarnings()
        self.secrets = AcceptedSecrets(settings[CLUSTER_SECRET_FOLDER])
        self._used_id: str | None = None
        self._used_password = ""
        if settings[CLUSTER_SECRET_FOLDER]:
            self._used_password = login_options(settings, inter_broker_listener_name(settings), "PLAIN").get("password", "")
            self._used_id = secret_id(self._used_password)

    def start(self, tasks: _Tasks) -> None:
        self._tasks.append(tasks.keep(self._watch_certificates, name="credentials"))
        if self._used_id is not None:
            self._tasks.append(tasks.keep(self._follow_secrets, name="credentials"))

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    def families(self) -> Iterator[Family]:
        return expiry_families(self._expiries())

    def describe(self) -> str:
        """The value of `protocol.tracing.CREDENTIALS_KEY`. It has no secrets."""
        certificates = [
            (expiry.expires_ms, expiry.store[:DESCRIBED_NAME_LENGTH_MAX], expiry.subject[:DESCRIBED_NAME_LENGTH_MAX])
            for expiry in sorted(self._expiries())[:DESCRIBED_CERTIFICATES_MAX]
        ]
        return json.dumps({"certificates": certificates, "uses": self._used_id, "accepts": self.accepted_ids})

    @property
    def used_id(self) -> str | None:
        return self._used_id

    @property
    def accepted_ids(self) -> list[str]:
        """The first is the secret of the next start."""
        return [] if self._used_id is None else list(dict.fromkeys([*self.secrets.by_id, self._used_id]))

    @property
    def node_passwords(self) -> list[str]:
        """Those of the accepted cluster secrets. The first is the one in use."""
        if self._used_id is None:
            return []
        return list(dict.fromkeys([self._used_password, *(secret.node_password for secret in self.secrets.by_id.values())]))

    async def _watch_certificates(self) -> None:
        while True:
            if self._renewal is not None:
                await asyncio.to_thread(self._renewal.renew_if_due, self._clock.now_ms())
            self._reload_contexts()
            self._warnings.check(self._expiries(), self._clock.now_ms())
            await asyncio.sleep(CERTIFICATES_INTERVAL_S)

    async def _follow_secrets(self) -> None:
        while True:
            before = self.secrets.by_id
            await asyncio.to_thread(self.secrets.reload)
            if self.secrets.by_id is not before:
                # A node that reports a secret as accepted must also trust its CA.
                self._reload_contexts()
            await asyncio.sleep(SECRETS_INTERVAL_S)

    def _reload_contexts(self) -> None:
        for contexts in self._contexts:
            contexts.reload()

    def _expiries(self) -> set[CertificateExpiry]:
        return {expiry for contexts in self._contexts for expiry in contexts.expiries()}
