"""Finds what needs an administrator in a configuration: the worker's files, sockets and secrets, and unreviewed code."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Final, get_args

from odradek.base.errors import Misuse, SettingError
from odradek.config.value_text import SettingType
from odradek.connect.access import reviewed
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.converters.choice import JSON, Part, converter_class, converter_definitions, settings_of
from odradek.connect.core.configs import Config
from odradek.connect.core.override_policy import OVERRIDE
from odradek.connect.databases.address import MYSQL_DRIVER, POSTGRESQL_DRIVER, parse_address
from odradek.connect.plugin.catalog import BUILT_IN, ConnectorClass
from odradek.connect.plugin.settings import Definition, NoSettings, definitions_of
from odradek.connect.transforms.chain import transformation_class

_TEXT_TYPES: Final = (SettingType.STRING, SettingType.LIST, SettingType.PASSWORD, SettingType.CLASS)
# Drivers take other text for the path of a socket, or for more options.
_HOST: Final = r"[\w.:\[\]-]+"
_S3_KEYS: Final = ("aws.access.key.id", "aws.secret.access.key")
# The values that keep a task within its limits.
_LIMITS: Final = {"tasks.isolation": "process", "tasks.max.enforce": "true", "tasks.memory.max.bytes": None}


def _is_remote_url(text: str) -> bool:
    if text.startswith(("http://", "https://")):
        return True
    try:
        address = parse_address(text)
    except Misuse:
        return True  # validation reports it
    except ValueError:
        return False
    files = address.tls.ca_file or address.tls.certificate_file or address.tls.key_file
    is_plain = not (address.query or files or "=" in address.database) and re.fullmatch(_HOST, address.host or "") is not None
    return is_plain and address.driver in (POSTGRESQL_DRIVER, MYSQL_DRIVER)


# The settings of which only some values are harmless.
_VALUE_CHECKS: Final[Mapping[str, Callable[[str], object]]] = {
    "connection.url": _is_remote_url,
    "database.hostname": re.compile(_HOST).fullmatch,
    **dict.fromkeys(("database.other.hosts", "database.hostaddr"), re.compile(rf"{_HOST}(,{_HOST})*").fullmatch),
    "database.dbname": re.compile(r"[^=:]+").fullmatch,
    "redis.host": re.compile(_HOST).fullmatch,
    "redis.hosts": re.compile(rf"{_HOST}( *, *{_HOST})*").fullmatch,
    "redis.uri": re.compile(r"rediss?://[^?]*").fullmatch,
    "store.url": re.compile(r"https?://").match,
}


def privileged(connector: ConnectorClass, config: Config, worker: Config, providers: ConfigProviders) -> list[str]:
    """Describe each such part, without its value. This opens no file and no connection."""
    if f"{connector.__module__}:{connector.__qualname__}" not in {BUILT_IN[name].place for name in reviewed.CONNECTORS}:
        return [f"the connector {connector.__qualname__}"]
    if references := [f"a config provider in {name}" for name, text in config.items() if providers.has_reference(text)]:
        return references
    definitions = definitions_of(connector.settings_class)
    found = [*_unreviewed(definitions, config), *_of_transformations(config), *_of_converters(config, worker)]
    found += [name for name in config if (override := OVERRIDE.match(name)) and override[1] not in reviewed.CLIENT_OVERRIDES]
    found += [name for name, allowed in _LIMITS.items() if name in config and config[name].lower() != allowed]
    if any(one.name in _S3_KEYS and not one.value_in(config) for one in definitions):
        found.append(f"the worker's cloud credentials in place of {' and '.join(_S3_KEYS)}")
    return list(dict.fromkeys(found))


def _unreviewed(definitions: Iterable[Definition], config: Config, prefix: str = "") -> Iterator[str]:
    own = {name.removeprefix(prefix): text for name, text in config.items() if name.startswith(prefix)}
    for one in definitions:
        if one.type in _TEXT_TYPES and not one.choices and one.name not in reviewed.PLUGIN_SETTINGS:
            yield from (prefix + name for name, text in own.items() if fnmatchcase(name, one.name) and not _is_harmless(one, name, text))


def _is_harmless(definition: Definition, name: str, text: str) -> bool:
    if definition.name.endswith("ssl.*"):
        return name.partition("ssl.")[2] in reviewed.TLS_SETTINGS
    # Parsers differ in the control characters that they skip.
    return not text or (name in _VALUE_CHECKS and text.isprintable() and bool(_VALUE_CHECKS[name](text.strip())))


def _is_built_in(kind: object) -> bool:
    return kind.__module__.startswith("odradek.connect.")


def _of_transformations(config: Config) -> Iterator[str]:
    for alias in dict.fromkeys(map(str.strip, config.get("transforms", "").split(","))):
        prefix = f"transforms.{alias}."
        if f"{prefix}type" in config and (kind := transformation_class(config[f"{prefix}type"].strip())) is not None:
            definitions = definitions_of(getattr(kind, "settings_class", NoSettings))
            yield from _unreviewed(definitions, config, prefix) if _is_built_in(kind) else [f"{prefix}type"]


def _of_converters(config: Config, worker: Config) -> Iterator[str]:
    for part in get_args(Part):
        setting = f"{part}.converter"
        if setting not in config and not settings_of(part, config):
            continue
        try:
            kind = converter_class(config.get(setting, "").strip() or worker.get(setting, "").strip() or JSON)
        except SettingError:
            continue  # validation reports it
        if _is_built_in(kind):
            yield from _unreviewed([*converter_definitions(kind), Definition(name="*ssl.*")], config, f"{setting}.")
            if (prefix := getattr(kind, "registry_prefix", None)) is not None:
                from odradek.connect.converters.registry_settings import registry_definitions

                yield from _unreviewed(registry_definitions(), config, f"{setting}.{prefix}")
        else:
            yield setting
