"""The URL of a source database. An error never quotes the URL, because a password with an unescaped character can be in any part of it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from odradek.base.errors import SettingError
from odradek.changes.url_options import MYSQL_OPTIONS, POSTGRESQL_OPTIONS, SECRET_OPTIONS, option_name, source_options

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
# Java's drivers for these read + in an option as a space. MariaDB's does not.
_FORM_ENCODED_PREFIXES: Final = ("jdbc:postgresql:", "jdbc:mysql:")
# Release 0.4 kept a + in these, so a URL that has worked there must keep its meaning.
_OPTIONS_WITH_PLUS: Final = ("user", "password", "host", "dbname", "sslrootcert", "sslcert", "sslkey")
_FORM_HINT: Final = "Write it as postgresql://user:password@host:5432/database or mysql://user:password@host:3306/database."
_ESCAPE_HINT: Final = "Percent-encode @, /, ? and # in a user or password, as %40, %2F, %3F and %23."


class DatabaseUrl(NamedTuple):
    """`options` have libpq's names and values. The text of the object omits both passwords."""

    kind: str
    host: str
    port: int
    database: str
    user: str
    password: str | None
    options: dict[str, str]
    # The hosts and ports after the first, of which any can be the primary.
    other_hosts: tuple[tuple[str, int], ...] = ()
    # The password of the client's TLS key.
    key_password: str | None = None

    def __repr__(self) -> str:
        address = addresses_text([(self.host, self.port), *self.other_hosts])
        query = "&".join(f"{name}={quote(value)}" for name, value in self.options.items())
        return f"{self.kind}://{quote(self.user, safe='')}@{address}/{quote(self.database, safe='')}{query and '?'}{query}"

    @property
    def default_schema(self) -> str:
        return self.options.get("schema", "public") if self.kind == POSTGRESQL else self.database


def parse_url(text: str) -> DatabaseUrl:
    """A driver's name, as in SQLAlchemy's postgresql+psycopg://, is ignored. Raises SettingError."""
    return url_of(*url_parts(text))


def is_database_url(text: str) -> bool:
    """Whether it starts like a text that `parse_url` accepts."""
    found = _URL.match(text.strip())
    return _KEYWORD_PAIR.match(text.strip()) is not None or (found is not None and found[1].lower() in _KINDS)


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
    hosts, ports = _split_addresses(address)
    written = {"user": user, "host": hosts, "port": ports, "dbname": path}
    parts = {name: _decoded(value) for name, value in written.items() if value}
    given = _options(query, is_form_encoded=text.strip().lower().startswith(_FORM_ENCODED_PREFIXES))
    if has_password:
        given.append(("password", _decoded(password)))
    for name, value in given:
        if name in parts:
            shown = "an option" if SECRET_OPTIONS & parts.keys() and name not in SECRET_OPTIONS else f"its {name[:40]}"
            raise SettingError(f"The database URL sets {shown} twice.")
        parts[name] = value
    return kind, parts


def url_of(kind: str, parts: Mapping[str, str]) -> DatabaseUrl:
    """Raises SettingError."""
    options = source_options(parts, POSTGRESQL_OPTIONS if kind == POSTGRESQL else MYSQL_OPTIONS)
    parts = {**parts, "host": parts.get("host") or parts.get("hostaddr", "")}
    for name, noun in (("user", "user"), ("host", "host"), ("dbname", "database")):
        if not parts.get(name):
            raise SettingError(f"The database URL has no {noun}. {_FORM_HINT}")
    (host, port), *others = _addresses(parts["host"], parts.get("port", ""), _DEFAULT_PORTS[kind])
    if others and kind != POSTGRESQL:
        raise SettingError("A MySQL source reads one server, but its URL lists several. Use the primary's address.")
    return DatabaseUrl(
        kind, host, port, parts["dbname"], parts["user"], parts.get("password"), options, tuple(others), parts.get("sslpassword")
    )


def parse_addresses(text: str, default_port: int) -> list[tuple[str, int]]:
    """Parse HOST[:PORT],... Raises SettingError."""
    hosts, ports = _split_addresses(text)
    return _addresses(_decoded(hosts), ports, default_port)


def addresses_text(addresses: Iterable[tuple[str, int]]) -> str:
    return ",".join(f"[{host}]:{port}" if ":" in host else f"{quote(host, safe='')}:{port}" for host, port in addresses)


def _split_addresses(text: str) -> tuple[str, str]:
    """Return libpq's lists of hosts and of ports."""
    hosts, ports = [], []
    for address in text.split(","):
        found = _HOST_AND_PORT.fullmatch(address)
        if found is None:
            raise SettingError("The database URL has an invalid host. Put an IPv6 address in brackets.")
        hosts.append(found[1] or found[2])
        ports.append(found[3] or "")
    return ",".join(hosts), ",".join(ports) if any(ports) else ""


def _addresses(host_list: str, port_list: str, default_port: int) -> list[tuple[str, int]]:
    hosts = host_list.split(",")
    ports = [port or str(default_port) for port in port_list.split(",")]
    if not all(re.fullmatch(r"[0-9]{1,5}", port) and 0 < int(port) < 65_536 for port in ports):
        raise SettingError(f"The port in the database URL is not a number from 1 to 65535. {_FORM_HINT}")
    if len(ports) == 1:
        ports *= len(hosts)
    if len(ports) != len(hosts) or not all(hosts):
        raise SettingError("The database URL needs a name for each of its hosts, and either one port for all or one for each.")
    return list(zip(hosts, map(int, ports), strict=True))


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


def _options(query: str, *, is_form_encoded: bool) -> list[tuple[str, str]]:
    options = []
    for pair in filter(None, query.split("&")):
        written, has_value, encoded = pair.partition("=")
        if not has_value:
            raise SettingError("An option in the database URL has no value. Write NAME=VALUE, and %26 for an & in a value.")
        name = option_name(written)
        if is_form_encoded and name not in _OPTIONS_WITH_PLUS:
            encoded = encoded.replace("+", " ")
        options.append((name, _decoded(encoded)))
    return options
