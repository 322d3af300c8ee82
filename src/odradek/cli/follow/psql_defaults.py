"""Completes the address of a PostgreSQL database as psql does: from a service file, the PG* variables, and the password file.

Only the command does this, for its own user. A server never uses its environment for a caller's connection.
"""

from __future__ import annotations

import configparser
import re
import stat
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.utf8 import NotUtf8, read_utf8
from odradek.changes.database_url import POSTGRESQL, DatabaseUrl, url_of, url_parts
from odradek.changes.url_options import APPLICATION_OPTIONS, option_name

_VARIABLES: Final = {
    "PGHOST": "host", "PGHOSTADDR": "hostaddr", "PGPORT": "port", "PGDATABASE": "dbname", "PGUSER": "user", "PGPASSWORD": "password",
    "PGPASSFILE": "passfile", "PGOPTIONS": "options", "PGAPPNAME": "application_name", "PGCONNECT_TIMEOUT": "connect_timeout",
    "PGSSLMODE": "sslmode", "PGSSLROOTCERT": "sslrootcert", "PGSSLCERT": "sslcert", "PGSSLKEY": "sslkey", "PGSSLSNI": "sslsni",
    "PGSSLNEGOTIATION": "sslnegotiation", "PGSSLCERTMODE": "sslcertmode", "PGSSLMINPROTOCOLVERSION": "ssl_min_protocol_version",
    "PGSSLMAXPROTOCOLVERSION": "ssl_max_protocol_version", "PGCHANNELBINDING": "channel_binding", "PGREQUIREAUTH": "require_auth",
    "PGREQUIREPEER": "requirepeer", "PGTARGETSESSIONATTRS": "target_session_attrs", "PGGSSENCMODE": "gssencmode",
    "PGSSLCRL": "sslcrl",
}  # fmt: skip
_FIELD: Final = r"((?:\\.|[^:\\])*)"
_PASSWORD_LINE: Final = re.compile(":".join([_FIELD] * 5))


def completed_url(text: str, environment: Mapping[str, str], home: Path, note: Callable[[str], None]) -> tuple[DatabaseUrl, str | None]:
    """The URL with only a password that its text has, and the password that psql would use otherwise. Raises SettingError."""
    kind, written = url_parts(text)
    if unused := [name for name in written if name in APPLICATION_OPTIONS]:
        note(f"a source does not use these options of the URL: {', '.join(unused)}")
    if kind != POSTGRESQL:
        return url_of(kind, written), None
    defaults = {"user": environment.get("USER") or environment.get("LOGNAME", "")}
    defaults |= {name: environment[variable] for variable, name in _VARIABLES.items() if environment.get(variable)}
    if service := written.pop("service", environment.get("PGSERVICE")):
        defaults |= _service(Path(environment.get("PGSERVICEFILE") or home / ".pg_service.conf"), service)
    password = defaults.pop("password", None)
    parts = defaults | written
    parts.setdefault("host", parts.get("hostaddr", "localhost"))
    parts.setdefault("dbname", parts["user"])
    password_file = Path(parts.pop("passfile", home / ".pgpass"))
    url = url_of(kind, parts)
    if url.password is None and password is None:
        password = _stored_password(password_file, url, note)
    return url, password


def _service(path: Path, name: str) -> dict[str, str]:
    parser = configparser.ConfigParser(interpolation=None, delimiters=("=",), strict=False)
    try:
        with suppress(OSError):
            parser.read_string(read_utf8(path))
    except NotUtf8 as error:
        raise SettingError(f"{path} cannot be read: {error}.") from error
    except configparser.Error:
        # The parser's message would quote a line, which can have a password.
        raise SettingError(f"{path} is not a valid service file. It needs lines of [SERVICE] and NAME=VALUE.") from None
    if not parser.has_section(name):
        raise SettingError(f"The service {name} is not defined in {path}. PGSERVICEFILE selects another file.")
    return {option_name(option): value for option, value in parser.items(name)}


def _stored_password(path: Path, url: DatabaseUrl, note: Callable[[str], None]) -> str | None:
    try:
        mode, lines = path.stat().st_mode, read_utf8(path).splitlines()
    except NotUtf8 as error:
        note(f"{path} is ignored, because {error}")
        return None
    except OSError:
        return None
    if mode & (stat.S_IRWXG | stat.S_IRWXO):
        note(f"{path} is ignored, because other users have access to it; run chmod 600 on it")
        return None
    hosts = (url.host, "localhost") if url.host.startswith("/") else (url.host,)
    wanted = (hosts, (str(url.port),), (url.database,), (url.user,))
    for line in lines:
        if line.startswith("#") or (found := _PASSWORD_LINE.match(line)) is None:
            continue
        *fields, password = found.groups()
        if all(field == "*" or _unescaped(field) in values for field, values in zip(fields, wanted, strict=True)):
            return _unescaped(password)
    return None


def _unescaped(field: str) -> str:
    return re.sub(r"\\(.)", r"\1", field)
