"""The settings of a console and of the clusters that it shows, and the checks that run before it listens."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final
from urllib.parse import urlsplit

from odradek.base.errors import StartRefused
from odradek.console.http.prefix import PREFIX_RULE, is_valid_prefix
from odradek.net.loopback import is_loopback
from odradek.web.kafka_credentials import CONNECTION_SETTINGS
from odradek.web.serving import ServerAddress, TlsFiles

OIDC_CALLBACK: Final = "/oidc/callback"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class OidcSettings:
    """An OpenID Connect provider whose access tokens the cluster accepts. A public client has no secret."""

    issuer: str
    client_id: str
    client_secret: str | None = field(default=None, repr=False)
    scope: str = "openid"
    audience: str | None = None
    ca: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSettings:
    """One cluster and the URLs of its services. `client` has Kafka client settings, and `registry_client` those of the registry client.

    `context` is the saved context that equivalent command lines name.
    """

    name: str
    bootstrap: str
    context: str | None = None
    client: Mapping[str, str] = field(default_factory=dict, repr=False)
    registry: str | None = field(default=None, repr=False)
    registry_client: Mapping[str, str] = field(default_factory=dict, repr=False)
    connect: str | None = field(default=None, repr=False)
    sql: str | None = field(default=None, repr=False)
    streams: Sequence[str] = field(default=(), repr=False)
    mirrors: Sequence[str] = field(default=(), repr=False)
    services_ca: str | None = None
    # Without that file: the CAs of the context and the system, as PEM.
    services_certificates: str | None = field(default=None, repr=False)
    # Only the first cluster can have a provider.
    oidc: OidcSettings | None = None

    @property
    def requires_sign_in(self) -> bool:
        return self.client.get("security.protocol", "").upper().startswith("SASL")

    @property
    def connection_settings(self) -> dict[str, str]:
        """The protocol and TLS settings. Saved SASL credentials are never used, because each user signs in."""
        return {name: value for name, value in self.client.items() if name in CONNECTION_SETTINGS}

    @property
    def service_urls(self) -> list[str]:
        return [url for url in (*(self.registry or "").split(","), self.connect, self.sql, *self.streams, *self.mirrors) if url]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ConsoleSettings:
    """The first of `clusters` is the default. `allowed_hosts` are the DNS names under which browsers may reach the console.

    `base_path` is the prefix of its URLs, without a trailing slash.
    """

    clusters: Sequence[ClusterSettings]
    address: ServerAddress
    tls: TlsFiles | None = None
    is_read_only: bool = False
    allows_anonymous: bool = False
    allowed_hosts: Sequence[str] = ()
    base_path: str = ""

    def check(self) -> None:
        """Raise StartRefused if these settings would expose a cluster, or let users act under a shared identity."""
        if not is_valid_prefix(self.base_path):
            raise StartRefused(f"--base-path is not a valid prefix. {PREFIX_RULE}")
        for cluster in self.clusters:
            if cluster.oidc is not None and not cluster.requires_sign_in:
                raise StartRefused("single sign-on needs a SASL listener with OAUTHBEARER; set security.protocol=SASL_SSL")
            if not cluster.requires_sign_in and not is_loopback(self.address.host) and not self.allows_anonymous:
                raise StartRefused(
                    f"the console would give the whole network access to {cluster.name}, which has no SASL authentication; "
                    "listen on 127.0.0.1, or add --allow-anonymous"
                )
            if cluster.requires_sign_in and any("@" in urlsplit(url).netloc for url in cluster.service_urls):
                raise StartRefused(
                    f"a service URL of {cluster.name} contains credentials, which all users would share; "
                    "remove them, because the console authenticates as the signed-in user"
                )
