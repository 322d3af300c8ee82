"""Checks for certificates that are about to expire, and for an unfinished rotation of the cluster secret."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.cli.doctor.authentication_checks import ClientLogin
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.port_inspection import presented_certificate
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError
from odradek.config.client.load import load_known_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.net.client_tls import client_expiries
from odradek.security.certificate_expiry import DAY_MS, CertificateExpiry
from odradek.toolkit.tracing.calls import broker_credentials

# Until then, an approaching expiry is only a warning.
URGENT_MS: Final = 14 * DAY_MS
_RENEW: Final = "replace it, or remove it from the truststore if it is unused; `odradek cluster secret` replaces the CA of `up --secure`"


def client_certificates(client_settings: Mapping[str, str]) -> list[CertificateExpiry]:
    try:
        return client_expiries(load_known_settings({setting.name: setting for setting in SECURITY_SETTINGS}, client_settings))
    except SettingError:
        # OpenSSL reads some files that we do not, and the connector reports the unusable ones.
        return []


def expiry_findings(owner: str, expiries: Iterable[CertificateExpiry]) -> Iterator[Finding]:
    now_ms = time.time_ns() // 1_000_000
    for expiry in sorted(expiries):
        if expiry.is_near(now_ms):
            verb = "expires" if expiry.expires_ms > now_ms else "expired"
            what = f"the certificate {expiry.subject} of {owner} ({expiry.store}) {verb} on {expiry.date}"
            yield Finding(what, _RENEW, is_warning=expiry.expires_ms - now_ms > URGENT_MS)


async def check_credentials(
    admin: AdminClient, addresses: Mapping[int, Address], timeout_s: float, login: ClientLogin
) -> AsyncIterator[Finding]:
    """Any broker shows a TLS client the certificate of its listener. Odradek also reports its other ones to an authorized user."""
    rotating = []
    for node_id, address in sorted(addresses.items()):
        expiries = await presented_certificate(address, login.connector, timeout_s) if login.is_tls else []
        try:
            reported = await broker_credentials(admin, node_id)
        except ClientError:
            reported = None
        known = {(expiry.subject, expiry.expires_ms): expiry for expiry in (*expiries, *(reported.certificates if reported else ()))}
        for finding in expiry_findings(f"broker {node_id}", known.values()):
            yield finding
        if reported is not None and len(reported.accepted_secrets) > 1:
            rotating.append(str(node_id))
    if rotating:
        yield Finding(
            f"the rotation of the cluster secret is unfinished on brokers {', '.join(rotating)}, so the old secret still works",
            "`odradek cluster secret status` shows the next step",
            is_warning=True,
        )
