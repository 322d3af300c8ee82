"""The options of a database URL, in the spellings of libpq, MySQL's clients, JDBC and Prisma. The result has libpq's names and values."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import SettingError

LOCATION_OPTIONS: Final = ("user", "password", "sslpassword", "host", "port", "dbname")
# The connector setting for each option. The key's password is separate, because it is a secret.
TLS_SETTINGS: Final = {"sslmode": "tls.mode", "sslrootcert": "tls.ca.file", "sslcert": "tls.certificate.file", "sslkey": "tls.key.file"}
KEY_PASSWORD_SETTING: Final = "tls.key.password"
TLS_OPTIONS: Final = tuple(TLS_SETTINGS)
# These go to libpq as they are. None of them names a file or a host, or is a secret.
LIBPQ_OPTIONS: Final = (
    "application_name", "channel_binding", "connect_timeout", "keepalives", "keepalives_count", "keepalives_idle", "keepalives_interval",
    "max_protocol_version", "min_protocol_version", "options", "require_auth", "requirepeer", "ssl_max_protocol_version",
    "ssl_min_protocol_version", "sslcertmode", "sslcompression", "sslnegotiation", "sslsni", "target_session_attrs", "tcp_user_timeout",
)  # fmt: skip
# These have their own settings, because they name a host or a file.
SERVER_OPTIONS: Final = ("hostaddr", "sslcrl")
SECRET_OPTIONS: Final = frozenset({"password", "sslpassword"})
POSTGRESQL_OPTIONS: Final = (*TLS_OPTIONS, *SERVER_OPTIONS, *LIBPQ_OPTIONS, "schema")
MYSQL_OPTIONS: Final = (*TLS_OPTIONS, "connect_timeout")
# They configure the application's own pool and encoding, so they mean nothing for a source.
APPLICATION_OPTIONS: Final = (
    "client_encoding", "connection_limit", "fallback_application_name", "load_balance_hosts", "max_connection_lifetime",
    "max_idle_connection_lifetime", "pgbouncer", "pool_timeout", "socket_timeout", "statement_cache_size",
)  # fmt: skip
# The values that describe what a source always does.
_IMPLIED: Final = {"charset": ("utf8", "utf8mb4"), "gssencmode": ("disable", "prefer")}
_ALIASES: Final = {"ssl": "sslmode", "sslca": "sslrootcert", "currentschema": "schema", "targetservertype": "target_session_attrs"}
_NAMES: Final = {name.replace("_", ""): name for name in (*POSTGRESQL_OPTIONS, *APPLICATION_OPTIONS)} | _ALIASES
_TLS_MODES: Final = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_TLS_MODE_ALIASES: Final = {
    "disabled": "disable",
    "false": "disable",
    "preferred": "prefer",
    "required": "require",
    "true": "verify-full",
    "verify-identity": "verify-full",
}


def option_name(written: str) -> str:
    plain = re.sub("[-_]", "", written.lower())
    return _NAMES.get(plain, plain)


def source_options(parts: Mapping[str, str], known: tuple[str, ...]) -> dict[str, str]:
    """The `known` options among the parts of a URL, in that order. Raises SettingError for any other that would have an effect."""
    options = {name: value for name, value in parts.items() if name not in (*LOCATION_OPTIONS, *APPLICATION_OPTIONS)}
    if "sslmode" in options:
        options["sslmode"] = _tls_mode(options["sslmode"])
    if "sslaccept" in options:
        _apply_prisma_tls(options)
    if options.get("sslrootcert") == "system":
        del options["sslrootcert"]
        options["sslmode"] = "verify-full"
    for name, value in options.items():
        if name not in known and value.lower() not in _IMPLIED.get(name, ()):
            # A password with an unescaped & would continue as the name of an option.
            follows_password = not SECRET_OPTIONS.isdisjoint(list(parts)[: list(parts).index(name)])
            shown = "" if follows_password else f" ({name[:40]})"
            listed = ", ".join((*known, *LOCATION_OPTIONS))
            raise SettingError(f"The database URL has an unknown option{shown}. Remove it. The options are {listed}.")
    if not re.fullmatch("[0-9]{1,6}", options.get("connect_timeout", "0")):
        raise SettingError("The connect_timeout in the database URL must be a number of seconds.")
    return {name: options[name] for name in known if name in options}


def _apply_prisma_tls(options: dict[str, str]) -> None:
    """In Prisma, `sslcert` is the file of the CA."""
    accepted, ca_file = options.pop("sslaccept"), options.pop("sslcert", None)
    if accepted not in ("strict", "accept_invalid_certs"):
        raise SettingError("The sslaccept in the database URL must be strict or accept_invalid_certs.")
    options.setdefault("sslmode", "require")
    if accepted == "strict" and options["sslmode"] != "disable":
        options["sslmode"] = "verify-full"
        if ca_file is not None:
            options["sslrootcert"] = ca_file


def _tls_mode(value: str) -> str:
    mode = value.lower().replace("_", "-")
    mode = _TLS_MODE_ALIASES.get(mode, mode)
    if mode not in _TLS_MODES:
        raise SettingError(f"The sslmode in the database URL must be one of {', '.join(_TLS_MODES)}.")
    return mode
