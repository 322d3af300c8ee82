"""The Kafka credentials of a service's user, and their check at a broker."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import Address
from odradek.client.errors import CredentialsRejected, MechanismNotSupported
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.net.loopback import is_private
from odradek.security.cluster_secret import ADMIN_USER, NODE_USER
from odradek.security.sasl.bearer import has_expired
from odradek.web.access.access import basic_authorization, unauthorized
from odradek.web.refusal import HttpRefusal

OAUTH: Final = "OAUTHBEARER"
MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", OAUTH)
CONNECTION_SETTINGS: Final = frozenset(one.name for one in SECURITY_SETTINGS if not one.name.startswith("sasl."))
CONNECT_TIMEOUT_S: Final = 4


@final
@dataclass(frozen=True, slots=True)
class Credentials:
    """`secret` is a password, or a token for OAUTHBEARER."""

    mechanism: str
    user: str
    secret: str = field(repr=False)

    @property
    def authorization(self) -> str:
        """The HTTP header for the cluster's services."""
        if self.mechanism == OAUTH:
            return f"Bearer {self.secret}"
        return basic_authorization(self.user, self.secret)

    def registry_settings(self, urls: Sequence[str], settings: Mapping[str, str]) -> dict[str, str]:
        """Replace the credentials in a registry client's settings with these, or with none if the network could read them."""
        public = {name: value for name, value in settings.items() if ".auth." not in name and ".keystore." not in name}
        if not all(map(is_private, urls)):
            return public
        if self.mechanism == OAUTH:
            return public | {"bearer.auth.token": self.secret}
        return public | {"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": f"{self.user}:{self.secret}"}


def connector_as(credentials: Credentials | None, client: Mapping[str, str], token: TokenSource | None = None) -> Connector:
    """Use the protocol and TLS settings in `client`, but never its SASL credentials. Raises SettingError or Misuse."""
    settings = {name: value for name, value in client.items() if name in CONNECTION_SETTINGS}
    if credentials is not None:
        settings["sasl.mechanism"] = credentials.mechanism
        if credentials.mechanism != OAUTH:
            settings |= {"sasl.username": credentials.user, "sasl.password": credentials.secret}
    token = (token or (lambda: credentials.secret)) if credentials is not None and credentials.mechanism == OAUTH else None
    return connector_for(load_client_settings({one.name: one for one in SECURITY_SETTINGS}, settings), token)


def password_mechanisms(client: Mapping[str, str]) -> list[str]:
    """The mechanisms to try for a password, the configured one first. PLAIN reveals the password, so it needs TLS or to be configured."""
    configured = client.get("sasl.mechanism", "").upper()
    allows_plain = configured == "PLAIN" or client["security.protocol"].upper() == "SASL_SSL"
    return sorted((one for one in MECHANISMS if one != OAUTH and (allows_plain or one != "PLAIN")), key=lambda one: one != configured)


def credential_candidates(user: str, secret: str, client: Mapping[str, str]) -> list[Credentials]:
    """The ways to present a password, or a token if `user` is empty."""
    return [Credentials(one, user, secret) for one in (password_mechanisms(client) if user else [OAUTH])]


def scram_first(candidates: Sequence[Credentials], client: Mapping[str, str]) -> list[Credentials]:
    """The order for credentials that every broker must accept, although only one checks them.

    Over TLS, a broker can accept a SCRAM user's password with PLAIN too, which its peers of release 0.4.0 reject.
    The built-in users of `up --secure` have only PLAIN.
    """
    if client["security.protocol"].upper() != "SASL_SSL" or candidates[0].user in (ADMIN_USER, NODE_USER):
        return list(candidates)
    return sorted(candidates, key=lambda candidate: candidate.mechanism == "PLAIN")


async def accepted_credentials(candidates: Sequence[Credentials], client: Mapping[str, str], addresses: Iterable[Address]) -> Credentials:
    """Return the first candidate that a broker accepts. Raises HttpRefusal: 401 if it accepts none, and 503 if no broker responds."""
    failure = ""
    for address in addresses:
        reasons = []
        try:
            for credentials in candidates:
                if (rejected := await rejection(connector_as(credentials, client), address)) is None:
                    _reject_expired_token(credentials)
                    return credentials
                reasons.append(rejected)
        except (OSError, EOFError, OdradekError) as error:
            failure = str(error) or "the broker did not respond"
        else:
            raise unauthorized(str(min(reasons, key=lambda reason: isinstance(reason, MechanismNotSupported))))
    raise HttpRefusal(503, f"no broker is available to check the credentials: {failure}")


def _reject_expired_token(credentials: Credentials) -> None:
    """Apache Kafka accepts a token that expired within the clock skew, and then closes the connection at the first request."""
    if credentials.mechanism == OAUTH and has_expired(credentials.secret, round(time.time() * 1_000)):
        raise unauthorized("the token has expired; request a new one")


async def rejection(connector: Connector, address: Address) -> CredentialsRejected | None:
    """Authenticate on a new connection. Raises OSError, EOFError or OdradekError if the broker is unreachable."""
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, writer = await connector(address)
    except CredentialsRejected as error:
        return error
    writer.close()
    return None
