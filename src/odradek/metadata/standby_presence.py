"""Tests whether a cluster has ever been a standby or had one. A node imports the rest of that code only if it has."""

from __future__ import annotations

from typing import Final

from odradek.metadata.image import MetadataImage

# The state is stored as the configs of a broker that cannot exist (`standby_state`).
STATE_BROKER: Final = -2


def has_standby_state(image: MetadataImage) -> bool:
    return bool(image.configs.of_broker(STATE_BROKER))
