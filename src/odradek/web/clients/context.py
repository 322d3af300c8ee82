"""The registry, Connect worker and SQL server of a context, and the Kafka login and CA that commands use for them.

A service belongs to a context that names its URL. A context of `odradek up --secure` on the default ports needs no URLs: its bootstrap
hosts are tried. No other URL gets the login, and neither does one where the network could read it.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from odradek.client.connection.core.address import parse_addresses
from odradek.config.client import security_settings as setting
from odradek.config.client.context_settings import (
    BOOTSTRAP_SERVERS,
    CONNECT_URL,
    REGISTRY_PREFIX,
    REGISTRY_URL,
    SQL_URL,
    is_of_registry,
)
from odradek.config.client.load import load_known_settings
from odradek.config.settings import Settings
from odradek.net.client_tls import certificates_context, truststore_certificates
from odradek.net.loopback import is_loopback, is_private
from odradek.net.server_choice import split_urls

DEFAULT_PORTS: Final = {BOOTSTRAP_SERVERS: 9092, REGISTRY_URL: 8081, CONNECT_URL: 8083, SQL_URL: 8088}
# The default internal port of `up --advertise`.
_INTERNAL_BROKER_PORT: Final = 11092
LOGIN_HINT: Final = "a context's login goes only to its own services, over HTTPS or loopback: see `odradek context add --help`"
PROBE_S_MAX: Final = 5.0
# The subject of the CA that `up --secure` generates starts with this.
_GENERATED_CA: Final = "odradek authority "


class ServiceContext:
    """A `service` is the name of the setting that has its URL."""

    def __init__(self, saved: Mapping[str, str]) -> None:
        self._saved = saved
        self._urls: dict[str, str | None] = {}

    def url(self, service: str) -> str | None:
        if service not in self._urls:
            self._urls[service] = self._saved.get(service) or self._default_url(service)
        return self._urls[service]

    def owns(self, service: str, urls: str) -> bool:
        try:
            return (own := self.url(service)) is not None and _endpoints(urls) <= _endpoints(own)
        except ValueError:
            return False

    def login(self, service: str, urls: str) -> tuple[str, str] | None:
        """A user and a password, or an empty user and a token. Credentials in the URL take precedence."""
        if "@" in urls or not self.owns(service, urls) or not all(map(is_private, split_urls(urls))):
            return None
        from odradek.client.connection.secure_connector import http_login

        return http_login(self.security)

    def certificates(self, service: str, urls: str) -> str | None:
        """The CAs of the context and the system as PEM, because a service may have a public certificate. None means the system's."""
        if "https://" not in urls or not self.owns(service, urls) or not self._certificates:
            return None
        system = ssl.get_default_verify_paths().cafile if service in self._saved else None
        return self._certificates + ("" if system is None else Path(system).read_text("ascii", "ignore"))

    def tls(self, service: str, url: str) -> ssl.SSLContext | None:
        return None if (certificates := self.certificates(service, url)) is None else certificates_context(certificates)

    def generated_tls(self) -> ssl.SSLContext | None:
        """A context that trusts the CA of `odradek up --secure`, or None if the cluster has another."""
        if not self._certificates:
            return None
        tls = certificates_context(self._certificates)
        return tls if any(_GENERATED_CA in str(one["subject"]) for one in tls.get_ca_certs()) else None

    def registry_settings(self, urls: str, given: Mapping[str, str]) -> dict[str, str]:
        """Add the login and the CAs to a registry client's settings, unless they have their own."""
        settings = dict(given)
        if not any("ssl.truststore." in name for name in given) and (certificates := self.certificates(REGISTRY_URL, urls)):
            settings[setting.SSL_TRUSTSTORE_CERTIFICATES.name] = certificates
        is_exposed = bool(given.get("proxy.host")) and not all(one.startswith("https:") for one in split_urls(urls))
        if not is_exposed and not any(".auth." in name for name in given) and (login := self.login(REGISTRY_URL, urls)):
            settings |= login_settings(login)
        return settings

    def registry_client_settings(self, url: str | None, given: Mapping[str, str]) -> dict[str, str]:
        """The client settings for `url` or the context's registry. `given` overrides the saved ones, and both override the Kafka login."""
        if (url := url or self.url(REGISTRY_URL)) is None:
            return dict(given)
        replaced = [part for part in (".auth.", ".truststore.", ".keystore.") if any(part in name for name in given)]
        replaced += [".auth."] if "@" in url and url != self.url(REGISTRY_URL) else []
        saved = self._saved if self.owns(REGISTRY_URL, url) else {}
        kept = {name: text for name, text in saved.items() if is_of_registry(name) and not any(part in name for part in replaced)}
        return self.registry_settings(url, {**kept, **given, REGISTRY_URL: url})

    def sql_registry_settings(self, given: Mapping[str, str]) -> dict[str, str]:
        """A SQL engine's settings for the context's registry: its URL, CA and login. Another URL in `given` gets none of them."""
        prefix = f"ksql.{REGISTRY_PREFIX}"
        own = {name.removeprefix(prefix): text for name, text in given.items() if name.startswith(prefix)}
        settings = self.registry_client_settings(given.get(f"ksql.{REGISTRY_URL}"), own)
        return {prefix + name.removeprefix(REGISTRY_PREFIX): text for name, text in settings.items()}

    def with_sql_services(self, given: dict[str, str]) -> dict[str, str]:
        """Add the context's registry and worker, with its login, to the settings of a SQL engine in this process."""
        added = self.sql_registry_settings(given)
        if worker := given.get(CONNECT_URL) or self.url(CONNECT_URL):
            added[CONNECT_URL] = worker
            has_login = any(name.startswith("ksql.connect.") and ".auth." in name for name in given)
            if not has_login and (login := self.login(CONNECT_URL, worker)):
                added |= {f"ksql.connect.{name}": text for name, text in login_settings(login).items()}
        return added | given

    @cached_property
    def security(self) -> Settings:
        table = {one.name: one for one in setting.SECURITY_SETTINGS}
        return load_known_settings(table, self._saved)

    @cached_property
    def _certificates(self) -> str:
        return truststore_certificates(self.security)

    def _default_url(self, service: str) -> str | None:
        if self._saved.get(setting.SECURITY_PROTOCOL.name, "").upper() != "SASL_SSL":
            return None
        addresses = parse_addresses(self._saved[BOOTSTRAP_SERVERS])
        default_ports = (DEFAULT_PORTS[BOOTSTRAP_SERVERS], _INTERNAL_BROKER_PORT)
        if addresses[0].port not in default_ports or self.generated_tls() is None:
            return None
        hosts = dict.fromkeys(address.host for address in addresses if address.port in default_ports)
        return ",".join(_url_on(host, DEFAULT_PORTS[service]) for host in hosts)


def login_settings(login: tuple[str, str]) -> dict[str, str]:
    """A login under the setting names of Confluent's HTTP clients."""
    user, secret = login
    return {"basic.auth.user.info": f"{user}:{secret}"} if user else {"bearer.auth.token": secret}


def _url_on(host: str, port: int) -> str:
    scheme = "http" if is_loopback(host) and _speaks_plain_http(host, port) else "https"
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"


def _endpoints(urls: str) -> set[tuple[object, ...]]:
    return {
        (one.scheme, "127.0.0.1" if one.hostname == "localhost" else one.hostname, one.port, one.path.rstrip("/"))
        for one in map(urlsplit, split_urls(urls))
    }


def _speaks_plain_http(host: str, port: int) -> bool:
    """A service that listens only on loopback may have no TLS."""
    from http.client import HTTPException

    from odradek.net.http_client import HttpClient

    try:
        HttpClient(host, port, is_tls=False, timeout_s=PROBE_S_MAX).request("GET", "/livez", None, {})
    except OSError, HTTPException:
        return False
    return True
