"""The URL of a sink's target, other than a relational database: ClickHouse, a search cluster, Redis, Iceberg or a webhook.

An error never quotes the URL, because a password with an unescaped character can be in any part of it. An unknown option is an error.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final
from urllib.parse import quote, unquote

from odradek.base.errors import SettingError
from odradek.changes.url_options import KEY_PASSWORD_SETTING, TLS_SETTINGS

CLICKHOUSE: Final = "clickhouse"
SEARCH: Final = "search"
REDIS: Final = "redis"
ICEBERG: Final = "iceberg"
WEBHOOK: Final = "webhook"
EXAMPLES: Final = {
    CLICKHOUSE: "clickhouse://user:password@host:8123/database",
    SEARCH: "opensearch+https://user:password@host:9200",
    REDIS: "redis://user:password@host:6379/0",
    ICEBERG: "iceberg:///directory or iceberg+https://catalog/path?warehouse=NAME",
    WEBHOOK: "https://host/path",
}
# The kind of each scheme, and whether it uses TLS. None leaves that to the options.
_SCHEMES: Final[Mapping[str, tuple[str, bool | None]]] = {
    **dict.fromkeys(("clickhouse", "jdbc:clickhouse", "jdbc:ch"), (CLICKHOUSE, None)),
    **dict.fromkeys(("clickhouse+http", "jdbc:clickhouse:http", "jdbc:ch:http"), (CLICKHOUSE, False)),
    **dict.fromkeys(("clickhouses", "clickhouse+https", "jdbc:clickhouse:https", "jdbc:ch:https"), (CLICKHOUSE, True)),
    **dict.fromkeys(("elasticsearch", "opensearch"), (SEARCH, None)),
    **dict.fromkeys(("elasticsearch+http", "opensearch+http"), (SEARCH, False)),
    **dict.fromkeys(("elasticsearch+https", "opensearch+https"), (SEARCH, True)),
    **dict.fromkeys(("redis", "valkey"), (REDIS, None)),
    **dict.fromkeys(("rediss", "valkeys"), (REDIS, True)),
    **dict.fromkeys(("iceberg", "iceberg+file", "iceberg+http"), (ICEBERG, False)),
    "iceberg+https": (ICEBERG, True),
    "http": (WEBHOOK, False),
    "https": (WEBHOOK, True),
}
_URL: Final = re.compile(r"([A-Za-z][A-Za-z0-9+:]*)://([^/?#]*)([^?#]*)(?:\?([^#]*))?(?:#(.*))?", re.DOTALL)
_ADDRESS: Final = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[\w.-]+)(?::([0-9]{1,5}))?")
_TLS_SETTINGS: Final = {**TLS_SETTINGS, "sslpassword": KEY_PASSWORD_SETTING}
_TLS_MODES: Final = ("require", "verify-ca", "verify-full")
_CLICKHOUSE_TLS_PORTS: Final = (443, 8443)
_ICEBERG_SETTINGS: Final = (
    "warehouse", "namespace", "token", "credential", "scope", "oauth2-server-uri", "s3.endpoint", "s3.region", "s3.access-key-id",
    "s3.secret-access-key", "rest.sigv4-enabled", "rest.signing-name", "rest.signing-region",
)  # fmt: skip
_SECRET_OPTIONS: Final = frozenset({"password", "sslpassword", "api_key", "token", "credential", "s3.secret-access-key", "authorization"})
_SECRET_SETTINGS: Final = frozenset(
    {
        "password", "connection.password", "connection.api.key", "redis.password", KEY_PASSWORD_SETTING, "http.headers.authorization",
        "iceberg.token", "iceberg.credential", "iceberg.s3.secret.access.key",
    }
)  # fmt: skip
_LOCATION_SETTINGS: Final = ("database", "redis.database", "iceberg.warehouse", "iceberg.namespace")
# The settings for the secrets that a statement can give outside of its URL.
SECRET_PROPERTIES: Final[Mapping[str, Mapping[str, str]]] = {
    CLICKHOUSE: {"PASSWORD": "password"},
    SEARCH: {"PASSWORD": "connection.password", "TOKEN": "connection.api.key"},
    REDIS: {"PASSWORD": "redis.password"},
    ICEBERG: {"PASSWORD": "iceberg.credential", "TOKEN": "iceberg.token"},
    WEBHOOK: {"TOKEN": "http.bearer.token"},
}
_ESCAPE_HINT: Final = "Percent-encode @, /, ? and # in a user or password, as %40, %2F, %3F and %23."


@final
@dataclass(frozen=True, slots=True)
class TargetUrl:
    """`config` has the connector's class and its connection settings. `name` is the table, index or key prefix that the URL names."""

    kind: str
    shown: str
    name: str | None
    config: Mapping[str, str] = field(repr=False)
    # The names in `config` whose values are secrets.
    secret_settings: tuple[str, ...] = ()

    @property
    def location(self) -> tuple[str | None, ...]:
        """Where the copy is within its server. A host can get another name, but a copy cannot move."""
        return (self.kind, self.name, *map(self.config.get, _LOCATION_SETTINGS))


class _Parts(NamedTuple):
    """Each parser removes the options that it understands."""

    kind: str
    is_encrypted: bool | None
    user: str
    password: str | None
    address: str
    path: str
    options: dict[str, str]

    def error(self, problem: str) -> SettingError:
        return SettingError(f"The target URL {problem}. Write it as {EXAMPLES[self.kind]}.")


def is_target_url(text: str) -> bool:
    """Whether the scheme is one that `parse_target_url` knows."""
    return text.strip().partition("://")[0].lower() in _SCHEMES and "://" in text


def parse_target_url(text: str) -> TargetUrl:
    """Raises SettingError."""
    found = _URL.fullmatch(text.strip())
    if found is None or found[1].lower() not in _SCHEMES:
        raise SettingError(f"The target URL has an unknown scheme. Write it as {', '.join(EXAMPLES.values())}.")
    if not found[0].isprintable():
        raise SettingError("The target URL has a control character.")
    scheme, authority, path, query, fragment = found.groups("")
    kind, is_encrypted = _SCHEMES[scheme.lower()]
    if kind != WEBHOOK and (found[5] is not None or (authority and "@" in path + query)):
        raise SettingError(f"The target URL has a #, or an @ after its host. {_ESCAPE_HINT}")

    if scheme.lower() == "iceberg+file" and authority:
        raise SettingError("The target URL has a host, but iceberg+file needs an absolute directory. Write it as iceberg:///directory.")

    # A webhook's query belongs to its receiver, and a fragment is never sent.
    options = _options(fragment if kind == WEBHOOK else query)
    has_secret_option = not _SECRET_OPTIONS.isdisjoint(options)
    public = [f"{name}={quote(value, safe='/:')}" for name, value in options.items() if name not in _SECRET_OPTIONS]
    credentials, _, address = authority.rpartition("@")
    user, has_password, password = credentials.partition(":")
    request_path = f"{path}?{query}" if kind == WEBHOOK and query else path
    parts = _Parts(kind, is_encrypted, _decoded(user), _decoded(password) if has_password else None, address, request_path, options)
    config, name = _PARSERS[kind](parts)
    if options:
        # The name of an unknown option can be the end of a password.
        unknown = "an unknown option" if has_secret_option else f"the unknown option {min(options)[:40]}"
        raise parts.error(f"has {unknown}")

    secrets = [setting for setting in config if setting in _SECRET_SETTINGS]
    if kind == WEBHOOK and query:
        secrets.append("http.url")  # many receivers have their token there
    # For these two, the user is part of the secret.
    shown_user = f"{user}@" if user and kind not in (WEBHOOK, ICEBERG) else ""
    shown_options = ("#" if kind == WEBHOOK else "?") + "&".join(public) if public else ""
    return TargetUrl(kind, f"{scheme.lower()}://{shown_user}{address}{path}{shown_options}", name, config, tuple(secrets))


def _clickhouse(parts: _Parts) -> tuple[dict[str, str], str | None]:
    host, port = _single_address(parts)
    is_encrypted, config = _tls(parts, by_default=port in _CLICKHOUSE_TLS_PORTS)
    database, table = _segments(parts, 2)
    config |= {
        "connector.class": "clickhouse-sink",
        "hostname": host,
        "port": str(port or (8443 if is_encrypted else 8123)),
        "ssl": str(is_encrypted).lower(),
        "database": database or parts.options.pop("database", "default"),
    }
    return config | _credentials(parts, "username", "password"), table


def _search(parts: _Parts) -> tuple[dict[str, str], str | None]:
    addresses = _addresses(parts)
    is_encrypted, config = _tls(parts, by_default=addresses[0][1] == 443)
    scheme = "https" if is_encrypted else "http"
    config |= {
        "connector.class": "elasticsearch-sink",
        "connection.url": ",".join(f"{scheme}://{host}:{port or 9200}" for host, port in addresses),
        # The defaults of Confluent's connector are shorter than a busy cluster needs to create an index.
        "connection.timeout.ms": "10000",
        "read.timeout.ms": "60000",
        **_credentials(parts, "connection.username", "connection.password"),
    }
    if "api_key" in parts.options:
        if "connection.username" in config:
            raise parts.error("has both a user and an API key")
        config["connection.api.key"] = parts.options.pop("api_key")
    (index,) = _segments(parts, 1)
    return config, index


def _redis(parts: _Parts) -> tuple[dict[str, str], str | None]:
    addresses = _addresses(parts)
    is_encrypted, config = _tls(parts, by_default=False)
    (database,) = _segments(parts, 1)
    database = database or parts.options.pop("db", "0")
    if not re.fullmatch(r"[0-9]{1,9}", database):
        raise parts.error("has a path that is not a database number")
    is_cluster = _flag(parts, "cluster") or len(addresses) > 1
    if is_cluster and int(database):
        raise parts.error("has a database number, but a Redis Cluster has only the database 0")
    config |= {
        "connector.class": "redis-sink",
        "redis.hosts": ",".join(f"{host}:{port or 6379}" for host, port in addresses),
        "redis.database": database,
        "redis.cluster": str(is_cluster).lower(),
        "redis.tls": str(is_encrypted).lower(),
    }
    return config | _credentials(parts, "redis.username", "redis.password"), parts.options.pop("prefix", None)


def _iceberg(parts: _Parts) -> tuple[dict[str, str], str | None]:
    given = {name: parts.options.pop(name) for name in _ICEBERG_SETTINGS if name in parts.options}
    config = {"connector.class": "iceberg-sink"} | {f"iceberg.{name.replace('-', '.')}": value for name, value in given.items()}
    if parts.user or parts.password is not None:
        if "credential" in given:
            raise parts.error("has two credentials")
        config["iceberg.credential"] = f"{parts.user}:{parts.password or ''}"
    if parts.address:
        _single_address(parts)
        config |= _tls(parts, by_default=False)[1]
        config["iceberg.catalog"] = f"{'https' if parts.is_encrypted else 'http'}://{parts.address}{parts.path.rstrip('/')}"
    elif parts.is_encrypted or not parts.path.strip("/") or given.keys() - {"namespace"}:
        raise parts.error("needs either a catalog's host, or a directory without a catalog's options")
    else:
        config["iceberg.warehouse"] = _decoded(parts.path)
    return config, parts.options.pop("table", None)


def _webhook(parts: _Parts) -> tuple[dict[str, str], str | None]:
    _single_address(parts)
    is_encrypted, config = _tls(parts, by_default=False)
    config |= {"connector.class": "http-sink", "http.url": f"{'https' if is_encrypted else 'http'}://{parts.address}{parts.path}"}
    authorization = parts.options.pop("authorization", None)
    if parts.user or parts.password is not None:
        if authorization is not None:
            raise parts.error("has both a user and an authorization")
        authorization = "Basic " + b64encode(f"{parts.user}:{parts.password or ''}".encode()).decode()
    if authorization is not None:
        config |= {"http.authorization.type": "static", "http.headers.authorization": authorization}
    return config, None


_PARSERS: Final[Mapping[str, Callable[[_Parts], tuple[dict[str, str], str | None]]]] = {
    CLICKHOUSE: _clickhouse,
    SEARCH: _search,
    REDIS: _redis,
    ICEBERG: _iceberg,
    WEBHOOK: _webhook,
}


def _addresses(parts: _Parts) -> list[tuple[str, int | None]]:
    addresses = []
    for address in parts.address.split(","):
        found = _ADDRESS.fullmatch(address)
        if found is None or not 0 < int(found[2] or 1) < 65_536:
            raise SettingError(f"The target URL has an invalid host or port. Write it as {EXAMPLES[parts.kind]}. {_ESCAPE_HINT}")
        addresses.append((found[1], int(found[2]) if found[2] else None))
    return addresses


def _single_address(parts: _Parts) -> tuple[str, int | None]:
    first, *others = _addresses(parts)
    if others:
        raise parts.error("has several hosts")
    return first


def _segments(parts: _Parts, count: int) -> list[str | None]:
    """Exactly `count` segments of the path, with None for those that are absent."""
    written = parts.path.strip("/").split("/") if parts.path.strip("/") else []
    if len(written) > count or not all(written):
        raise parts.error("has an invalid path")
    return [*map(_decoded, written), *[None] * (count - len(written))]


def _credentials(parts: _Parts, user_setting: str, password_setting: str) -> dict[str, str]:
    user = parts.user or parts.options.pop("user", "") or parts.options.pop("username", "")
    password = parts.options.pop("password", "") if parts.password is None else parts.password
    if password != password.strip():
        raise SettingError("The password in the target URL starts or ends with a space, which a connector's settings cannot hold.")
    return {setting: value for setting, value in ((user_setting, user), (password_setting, password)) if value}


def _tls(parts: _Parts, *, by_default: bool) -> tuple[bool, dict[str, str]]:
    """Whether to use TLS, and the `tls.*` settings. These protocols cannot negotiate it, so there is no optional mode."""
    config = {setting: parts.options.pop(name) for name, setting in _TLS_SETTINGS.items() if name in parts.options}
    choices = {parts.is_encrypted, _flag(parts, "ssl"), _flag(parts, "secure")}
    if config.get("tls.mode") == "disable":
        choices.add(False)
    elif config.get("tls.mode", _TLS_MODES[0]) not in _TLS_MODES:
        raise SettingError(f"The sslmode in the target URL is not disable, {', '.join(_TLS_MODES)}.")
    if config and config != {"tls.mode": "disable"}:
        choices.add(True)
    if {True, False} <= choices:
        raise SettingError("The scheme and the options of the target URL disagree on whether to use TLS.")
    return True in choices or (by_default and False not in choices), config


def _flag(parts: _Parts, name: str) -> bool | None:
    if name not in parts.options:
        return None
    text = parts.options.pop(name).lower()
    if text not in ("true", "1", "false", "0"):
        raise SettingError(f"The option {name} in the target URL is neither true nor false.")
    return text in ("true", "1")


def _options(query: str) -> dict[str, str]:
    options: dict[str, str] = {}
    for pair in filter(None, query.split("&")):
        name, has_value, value = pair.partition("=")
        if not has_value or name.lower() in options:
            raise SettingError("An option in the target URL has no value, or appears twice. Write NAME=VALUE, and %26 for an & in a value.")
        options[name.lower()] = _decoded(value)
    return options


def _decoded(text: str) -> str:
    try:
        decoded = unquote(text, errors="strict")
    except UnicodeDecodeError:
        raise SettingError("The target URL has a percent-encoded text that is not UTF-8. Write %25 for a percent sign.") from None
    if re.search(r"[\x00-\x1f\x7f]", decoded):
        raise SettingError("The target URL has a control character.")
    return decoded
