"""The connection settings of a sink's connector, from the URL of any target and the secrets that a statement gives outside of it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, final
from urllib.parse import quote, urlencode

from odradek.base.errors import SettingError
from odradek.changes.database_url import addresses_text, is_database_url, url_of, url_parts
from odradek.changes.target_url import EXAMPLES, SECRET_PROPERTIES, WEBHOOK, is_target_url, parse_target_url
from odradek.changes.url_options import KEY_PASSWORD_SETTING, TLS_SETTINGS

SECRET_NAMES: Final = ("PASSWORD", "SSL_PASSWORD", "TOKEN")
# It replaces the path and the query of a webhook, either of which can be its credential.
OMITTED_PATH: Final = "/..."
_DATABASE_SECRETS: Final = {"PASSWORD": "connection.password"}
_DATABASE_EXAMPLES: Final = ("postgresql://user:password@host:5432/database", "mysql://user:password@host:3306/database")


@final
@dataclass(frozen=True, slots=True)
class SinkTarget:
    """`shown` is the URL without secrets. `name` and `schema` are those that the URL gives the copy, or empty."""

    kind: str
    shown: str
    name: str
    schema: str
    # Where the copy is within its server. A host can get another name, but a copy cannot move.
    location: tuple[str | None, ...]
    config: Mapping[str, str] = field(repr=False)
    # The values in `config` that are secrets, and those of them that have one of the `SECRET_NAMES`.
    secrets: tuple[str, ...] = field(repr=False)
    named_secrets: Mapping[str, str] = field(repr=False)


def sink_target(url: str, secrets: Mapping[str, str]) -> SinkTarget:
    """`secrets` has any of the `SECRET_NAMES`. Raises SettingError, which quotes neither them nor the URL."""
    if is_target_url(url):
        return _other_target(url, secrets)
    if is_database_url(url):
        return _database_target(url, secrets)
    raise SettingError(f"The target URL has an unknown scheme. Write it as {', '.join([*_DATABASE_EXAMPLES, *EXAMPLES.values()])}.")


def _database_target(text: str, secrets: Mapping[str, str]) -> SinkTarget:
    kind, parts = url_parts(text)
    if "," in parts.get("host", "") or parts.get("host", "").startswith("/"):
        raise SettingError("A sink needs one host name or IP address in its URL. Use the primary's address.")
    url = url_of(kind, parts)
    driver_options = {name: value for name, value in url.options.items() if name not in (*TLS_SETTINGS, "schema")}
    address = f"jdbc:{kind}://{addresses_text([(url.host, url.port)])}/{quote(url.database, safe='')}"
    config = {
        "connector.class": "debezium-jdbc-sink",
        "connection.url": f"{address}?{urlencode(driver_options)}" if driver_options else address,
        "connection.username": url.user,
    }
    config |= {setting: url.options[name] for name, setting in TLS_SETTINGS.items() if name in url.options}
    of_url = {"connection.password": url.password, KEY_PASSWORD_SETTING: url.key_password}
    config |= {setting: secret for setting, secret in of_url.items() if secret is not None}
    named = _add_secrets(config, secrets, _DATABASE_SECRETS, kind)
    schema = url.options.get("schema", "")
    return SinkTarget(kind, str(url), "", schema, (kind, url.database, schema), config, tuple(named.values()), named)


def _other_target(text: str, secrets: Mapping[str, str]) -> SinkTarget:
    url = parse_target_url(text)
    config, shown, secret_settings = dict(url.config), url.shown, set(url.secret_settings)
    named = _add_secrets(config, secrets, SECRET_PROPERTIES[url.kind], url.kind)
    if url.kind == WEBHOOK:
        scheme, _, rest = shown.partition("://")
        address_and_path, has_options, options = rest.partition("#")
        address, _, path = address_and_path.partition("/")
        if path or "http.url" in secret_settings:
            shown = f"{scheme}://{address}{OMITTED_PATH}{has_options}{options}"
        # The shown URL stands for the one that the connector has.
        if path and f"/{path}" != OMITTED_PATH:
            secret_settings.add("http.url")
    found = (*(config[setting] for setting in sorted(secret_settings)), *named.values())
    return SinkTarget(url.kind, shown, url.name or "", "", url.location, config, found, named)


def _add_secrets(config: dict[str, str], given: Mapping[str, str], settings: Mapping[str, str], kind: str) -> dict[str, str]:
    """Return the secrets that the configuration then has, by their names in a statement."""
    settings = {**settings, "SSL_PASSWORD": KEY_PASSWORD_SETTING}
    for name, secret in given.items():
        if name not in settings:
            raise SettingError(f"A {kind} target has no {name}. It can have {' and '.join(settings)}.")
        if settings[name] in config:
            raise SettingError(f"The secret is set twice: in the URL, and as {name}.")
        config[settings[name]] = secret
    return {name: config[setting] for name, setting in settings.items() if setting in config}
