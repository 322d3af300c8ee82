"""Admin client settings, with Kafka's names (`AdminClientConfig`)."""

from __future__ import annotations

from odradek.config.client.common_settings import COMMON_SETTINGS
from odradek.config.declaration import HIGH, INERT, LOW, REFUSED, integer, listing
from odradek.config.setting import Setting

DEFAULT_API_TIMEOUT_MS = integer("default.api.timeout.ms", 60_000, "The timeout of an operation, including retries.", minimum=0)

ADMIN_SETTINGS: dict[str, Setting[object]] = {
    setting.name: setting
    for setting in (
        *COMMON_SETTINGS,
        DEFAULT_API_TIMEOUT_MS,
        listing(
            "bootstrap.controllers",
            (),
            "Connect to a broker instead; it forwards requests to the controller.",
            importance=HIGH,
            effect=REFUSED,
        ),
        integer("retries", 2_147_483_647, "Retries are limited only by `default.api.timeout.ms`.", importance=LOW, effect=INERT, minimum=0),
    )
}
