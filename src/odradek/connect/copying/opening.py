"""Creates the target and the registry client of a sink that keeps a copy, from its configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.base.errors import SettingError
from odradek.connect.converters.choice import settings_of
from odradek.connect.converters.worker_registry import with_registry
from odradek.connect.core.owners import OWNER
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.row_target import RowTarget
from odradek.connect.plugin.settings import settings_from
from odradek.serde.registry_client import RegistryClient


def new_target(connector: Any, config: Mapping[str, str]) -> RowTarget:
    """Raises SettingError if the connector cannot keep a copy."""
    target: RowTarget | None = connector.row_target(settings_from(connector.settings_class, config))
    if target is None:
        raise SettingError(f"the connector {connector.__qualname__} cannot keep a copy, so remove the copy.* settings")
    return target


def registry_of(config: Mapping[str, str], worker: Mapping[str, str]) -> RegistryClient:
    """The one that an AvroConverter of this connector would use. Raises ConnectError."""
    from odradek.connect.converters.registry_settings import registry_settings

    try:
        return registry_settings(with_registry(settings_of("value", config), {}, worker, config.get(OWNER))).registry
    except SettingError as error:
        raise ConnectError(f"the Connect worker has no usable schema registry: {error}. Set its schema.registry.url") from error
