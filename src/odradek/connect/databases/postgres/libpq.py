"""The connection options that every PostgreSQL connection gets, and the meaning of libpq's connection errors."""

from __future__ import annotations

import re
import shutil
import ssl
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from odradek.connect.plugin.tls import Tls

# A server may be silent for long while it works, so TCP detects a lost connection, within about a minute.
_TIMEOUTS: Final = {
    "connect_timeout": 30,
    "keepalives_idle": 30,
    "keepalives_interval": 10,
    "keepalives_count": 3,
    "tcp_user_timeout": 60_000,
}
# libpq reports no SQLSTATE for a failed connection. A message that is not recognized, such as a translated one, counts as transient.
_REJECTED: Final = re.compile(
    r"authentication failed|no password supplied|does not exist|pg_hba\.conf|not permitted to log|permission denied|must be superuser|"
    r"requires a valid client certificate|unrecognized configuration parameter|invalid value for parameter"
)
_HOST_MISMATCH: Final = re.compile(r"server certificate for .* does not match host name \S+")


@contextmanager
def connection_options(tls: Tls) -> Iterator[dict[str, Any]]:
    """Options that are valid inside the block. The TLS files are read for each connection, so renewed ones take effect."""
    with tempfile.TemporaryDirectory() as private:
        # A connector must not get the worker's own credentials from ~/.postgresql, ~/.pgpass or PGPASSWORD.
        missing, key = f"{private}/none", Path(private, "key")
        if tls.certificate_file:
            key.touch(0o600)  # libpq rejects a key that other users can read, such as a mounted secret
            shutil.copyfile(tls.key_file or tls.certificate_file, key)
        yield {
            "port": 5432, "dbname": "", "password": "", "passfile": missing, "options": "", "client_encoding": "UTF8",
            "sslmode": "verify-full" if tls.verifies_host_name else tls.mode, "gssencmode": "disable",
            "sslrootcert": (tls.ca_file or ssl.get_default_verify_paths().cafile or "system") if tls.verifies_certificate else missing,
            "sslcert": tls.certificate_file or missing, "sslkey": str(key), "sslpassword": str.__str__(tls.key_password or ""), **_TIMEOUTS,
        }  # fmt: skip


def url_options(query: Mapping[str, str], startup: Mapping[str, str]) -> dict[str, str]:
    """libpq's options for those of a URL."""
    options = {**query, **startup}
    if (search_path := options.pop("search_path", None)) is not None:
        escaped = re.sub(r"[\s\\]", r"\\\g<0>", search_path)
        options["options"] = f"{options.get('options', '')} -c search_path={escaped}"
    return options


def is_rejection(message: str) -> bool:
    """Whether a connection failed for a reason that only an operator can fix."""
    return _REJECTED.search(message) is not None


def tls_reason(message: str) -> str | None:
    """The reason, if a connection failed with a TLS error that a retry would not fix."""
    if found := _HOST_MISMATCH.search(message):
        return f"host name mismatch: {found[0]}"
    if "certificate verify failed" in message:
        return "the server's certificate has expired, was revoked, or is not signed by a trusted CA"
    return "the server does not support TLS" if "server does not support SSL" in message else None
