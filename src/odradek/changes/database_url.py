"""The URL of a source database. An error never quotes the URL, because a password with an unescaped character can be in any part of it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from odradek.base.errors import SettingError
from odradek.changes.url_options import MYSQL_OPTIONS, POSTGRESQL_OPTIONS, option_name, source_options

POSTGRESQL: Final = "postgresql"
MYSQL: Final = "mysql"
_KINDS: Final = {
    **dict.fromkeys(("postgresql", "postgres", "postgis", "pgsql"), POSTGRESQL),
    **dict.fromkeys(("mysql", "mysql2", "mariadb"), MYSQL),
}
_DEFAULT_PORTS: Final = {POSTGRESQL: 5432, MYSQL: 3306}
_URL: Final = re.compile(r"(?:jdbc:)?([a-z0-9]+)(?:\+\w+)?://([^/?#]*)(?:/([^?#]*))?(?:\?([^#]*))?", re.IGNORECASE)
_HOST_AND_PORT: Final = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([^:\[\]]*))(?::([^:]*))?")
_KEYWORD_PAIR: Final = re.compile(r"(\w+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])(?:\\.|[^\s\\])*))\s*", re.DOTALL)
_FORM_HINT: Final = "Write it as postgresql://user:password@host:5432/database or mysql://user:password@host:3306/database."
_ESCAPE_HINT: Final = "Percent-encode @, /, ? and # in a user or password, as %40, %2F, %3F and %23."


class DatabaseUrl(NamedTuple):
    """`options` have libpq's names and values. The text of the object omits the password."""

    kind: str
    host: str
    port: int
    database: str
    user: str
    password: str | None
    options: dict[str, str]

    def __repr__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else quote(self.host, safe="")
        query = "&".join(f"{name}={quote(value)}" for name, value in self.options.items())
        return f"{self.kind}://{quote(self.user, safe='')}@{host}:{self.port}/{quote(self.database, safe='')}{query and '?'}{query}"

    @property
    def default_schema(self) -> str:
        return self.options.get("schema", "public") if self.kind == POSTGRESQL else self.database


def parse_url(text: str) -> DatabaseUrl:
    """A driver's name, as in SQLAlchemy's postgresql+psycopg://, is ignored. Raises SettingError."""
    return url_of(*url_parts(text))


def url_parts(text: str) -> tuple[str, dict[str, str]]:
    """The kind of database, and what a URL or libpq's `host=... dbname=...` specifies, by libpq's names. Raises SettingError."""
    if _KEYWORD_PAIR.match(text.strip()):
        return POSTGRESQL, _keyword_parts(text.strip())
    found = _URL.fullmatch(text.strip())
    if found is None and "#" in text:
        raise SettingError(f"The database URL has a #. {_ESCAPE_HINT}")
    if found is None or found[1].lower() not in _KINDS:
        raise SettingError(f"The database URL is not one of PostgreSQL, MySQL or MariaDB. {_FORM_HINT}")
    kind, authority, path, query = _KINDS[found[1].lower()], found[2], found[3] or "", found[4] or ""
    if "@" in path + query:
        raise SettingError(f"The database URL has an @ after its host. {_ESCAPE_HINT}")

    credentials, _, address = authority.rpartition("@")
    user, has_password, password = credentials.partition(":")
    _require_one_host(address)
    host_and_port = _HOST_AND_PORT.fullmatch(address)
    if host_and_port is None:
        raise SettingError("The database URL has an invalid host. Put an IPv6 address in brackets.")
    written = {"user": user, "host": host_and_port[1] or host_and_port[2], "port": host_and_port[3], "dbname": path}
    parts = {name: _decoded(value) for name, value in written.items() if value}
    given = _options(query)
    if has_password:
        given.append(("password", _decoded(password)))
    for name, value in given:
        if name in parts:
            shown = "an option" if "password" in parts and name != "password" else f"its {name[:40]}"
            raise SettingError(f"The database URL sets {shown} twice.")
        parts[name] = value
    return kind, parts


def url_of(kind: str, parts: Mapping[str, str]) -> DatabaseUrl:
    """Raises SettingError."""
    options = source_options(parts, POSTGRESQL_OPTIONS if kind == POSTGRESQL else MYSQL_OPTIONS)
    _require_one_host(parts.get("host", ""))
    for name, noun in (("user", "user"), ("host", "host"), ("dbname", "database")):
        if not parts.get(name):
            raise SettingError(f"The database URL has no {noun}. {_FORM_HINT}")
    port = parts.get("port", str(_DEFAULT_PORTS[kind]))
    if not re.fullmatch(r"[0-9]{1,5}", port) or not 0 < int(port) < 65_536:
        raise SettingError(f"The port in the database URL is not a number from 1 to 65535. {_FORM_HINT}")
    return DatabaseUrl(kind, parts["host"], int(port), parts["dbname"], parts["user"], parts.get("password"), options)


def _require_one_host(address: str) -> None:
    if "," in address:
        raise SettingError("A source reads one server, but its URL lists several. Use the primary's address.")


def _keyword_parts(text: str) -> dict[str, str]:
    parts, position = {}, 0
    while position < len(text):
        if (found := _KEYWORD_PAIR.match(text, position)) is None or "\0" in found[0]:
            raise SettingError("The connection string is not a list of NAME=VALUE. Put a value with spaces in single quotes.")
        parts[option_name(found[1])] = re.sub(r"\\(.)", r"\1", found[2] or found[3] or "", flags=re.DOTALL)
        position = found.end()
    return parts


def _decoded(text: str) -> str:
    try:
        decoded = unquote(text, errors="strict")
    except UnicodeDecodeError:
        raise SettingError("The database URL has a percent-encoded text that is not UTF-8. Write %25 for a percent sign.") from None
    if "\0" in decoded:
        raise SettingError("The database URL has a NUL character.")
    return decoded


def _options(query: str) -> list[tuple[str, str]]:
    options = []
    for pair in filter(None, query.split("&")):
        written, has_value, encoded = pair.partition("=")
        if not has_value:
            raise SettingError("An option in the database URL has no value. Write NAME=VALUE, and %26 for an & in a value.")
        options.append((option_name(written), _decoded(encoded)))
    return options
