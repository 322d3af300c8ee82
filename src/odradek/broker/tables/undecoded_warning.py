"""The warning of an Iceberg table that stores registry-encoded values as bytes. The writer process and its node both report it."""

from __future__ import annotations

from typing import Final

from odradek.config.broker.own_settings import ICEBERG_REGISTRY

UNDECODED_PROPERTY: Final = "odradek.warning.undecoded"
UNDECODED_HELP: Final = (
    f"set {ICEBERG_REGISTRY.name} on every broker, and drop the table while the log still has all records; "
    f"to keep the bytes, set the table property {UNDECODED_PROPERTY} to an empty string"
)
UNDECODED_WARNING: Final = f"The values have schema ids, but were stored as bytes by a node without a schema registry: {UNDECODED_HELP}."
