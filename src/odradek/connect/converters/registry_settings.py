"""Splits the configuration of a schema registry converter into registry client, serializer and converter settings."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.base.errors import SettingError
from odradek.config.client.registry_settings import REGISTRY_SETTINGS
from odradek.config.client.serde_settings import SERDE_SETTINGS
from odradek.connect.plugin.settings import Definition
from odradek.serde.registry_client import RegistryClient

log = logging.getLogger("odradek.connect")

_PREFIXED_USER: Final = "schema.registry.basic.auth.user.info"
_TLS: Final = ("ssl.", "schema.registry.ssl.")
# Settings of the Java converters whose behavior is fixed here.
WITHOUT_EFFECT: Final = frozenset(
    {
        "schemas.cache.config", "schemas.cache.size", "enhanced.avro.schema.support", "allow.optional.map.keys", "flatten.singleton.unions",
        "discard.type.doc.default", "generalized.sum.type.support", "ignore.default.for.nullables", "object.additional.properties",
        "use.optional.for.nonrequired", "enhanced.protobuf.schema.support", "generate.index.for.unions", "generate.struct.for.nulls",
        "flatten.unions", "optional.for.nullables", "optional.for.proto2", "wrapper.for.nullables", "wrapper.for.raw.primitives",
        "int.for.enums", "scrub.invalid.names", "scrub.full.names", "decimal.format", "connect.meta.data", "latest.compatibility.strict",
        "schemas.enable",
    }
)  # fmt: skip


class RegistrySettings(NamedTuple):
    """The registry client and the serde settings."""

    registry: RegistryClient
    serde: Mapping[str, str]


def registry_definitions() -> list[Definition]:
    """The settings of the registry client and of the serializers, for the REST API."""
    rows = {**SERDE_SETTINGS, **REGISTRY_SETTINGS}.values()
    return [Definition(name=row.name, type=row.type, doc=row.doc, default=row.default, importance=row.importance) for row in rows]


def registry_settings(config: Mapping[str, str]) -> RegistrySettings:
    """Raises SettingError if no registry is configured or a setting is unknown."""
    if _PREFIXED_USER in config:
        # Confluent's client has this older name too, and Confluent Cloud's examples use it.
        config = {"basic.auth.user.info": config[_PREFIXED_USER], **{name: text for name, text in config.items() if name != _PREFIXED_USER}}
    # Only validation reads it.
    if config.get("tls.mode", "disable").strip().lower() != "disable":
        raise SettingError("a converter's tls.mode can only be disable, because the registry's URL decides whether TLS is used")
    config = {name: text for name, text in config.items() if name != "tls.mode"}
    of_registry = {name: text for name, text in config.items() if name in REGISTRY_SETTINGS or name.startswith(_TLS)}
    of_serde = {name: text for name, text in config.items() if name in SERDE_SETTINGS and name not in of_registry}
    idle = config.keys() - of_registry.keys() - of_serde.keys()
    if unknown := idle - WITHOUT_EFFECT:
        raise SettingError(f"no converter has the setting {', '.join(sorted(unknown))}")
    if idle:
        log.info("settings without effect in this converter: %s", ", ".join(sorted(idle)))
    return RegistrySettings(RegistryClient(settings=of_registry), of_serde)
