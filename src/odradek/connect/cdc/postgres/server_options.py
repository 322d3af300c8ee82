"""The libpq options that select a CDC source's server and verify it. All connections of a source must use them."""

from __future__ import annotations

import ssl
from typing import Final

from odradek.changes.database_url import parse_addresses
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.plugin.errors import ConnectError

_ANY_SERVER: Final = "any"


def server_options(settings: ChangesSettings) -> dict[str, str]:
    """Raises ConnectError."""
    options = settings.libpq_options
    if settings.database_other_hosts:
        others = parse_addresses(settings.database_other_hosts, settings.database_port)
        addresses = [(settings.database_hostname.strip("[]"), settings.database_port), *others]
        options["host"] = ",".join(host for host, _ in addresses)
        options["port"] = ",".join(str(port) for _, port in addresses)
        # The stream and the queries must reach the same server.
        if options.get("target_session_attrs", _ANY_SERVER) == _ANY_SERVER:
            options["target_session_attrs"] = "primary"
    if settings.database_hostaddr:
        options["hostaddr"] = settings.database_hostaddr
    if settings.database_sslcrl:
        _check_revocation_list(settings.database_sslcrl)
        options["sslcrl"] = settings.database_sslcrl
    return options


def _check_revocation_list(path: str) -> None:
    """libpq ignores a file that it cannot load, and would then accept a revoked certificate."""
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
    except OSError as error:
        raise ConnectError(f"cannot load the certificate revocation list {path}, which must be a PEM file: {error}") from error
