"""The defaults of a built-in connector whose record in the config topic lacks `configs.DEFAULTS_FIELD`.

That field is absent in data format 8 and in the records of Java workers, and an update does not add it. The defaults are added when the
connector's task starts, and are never stored.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.connect.core.owners import APPLIED_DEFAULTS
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.plugin.settings import definitions_of

DECODE_DEBEZIUM_TYPES: Final = "decode.debezium.types"

# Such a connector's calls need no deadline, so a working connector may need far longer than today's default.
_DAY_MS: Final = str(24 * 3_600_000)
_FORMER_DEFAULTS: Final = {DECODE_DEBEZIUM_TYPES: "false", "database.timeout.ms": _DAY_MS, "database.query.timeout.ms": _DAY_MS}


def with_former_defaults(connector: ConnectorClass, config: Mapping[str, str]) -> Mapping[str, str]:
    """A plugin's settings can have the same names as those of a built-in connector, but their defaults have not changed."""
    if not connector.__module__.startswith("odradek."):
        return config
    setting_names = {definition.name for definition in definitions_of(connector.settings_class)}
    applied = {name: text for name, text in _FORMER_DEFAULTS.items() if name in setting_names and name not in config}
    return {**config, **applied, APPLIED_DEFAULTS: ",".join(applied)} if applied else config


def has_former_default(config: Mapping[str, str], name: str) -> bool:
    return name in config.get(APPLIED_DEFAULTS, "").split(",")
