"""A mirrored cluster: its alias and its client settings."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.producer_settings import PRODUCER_SETTINGS

KINDS: Final[Mapping[str, Collection[str]]] = {"producer": PRODUCER_SETTINGS, "consumer": CONSUMER_SETTINGS, "admin": ADMIN_SETTINGS}
_CERTIFICATE_SETTINGS: Final = ("ssl.keystore.location", "ssl.keystore.key")


@final
@dataclass(frozen=True, slots=True)
class MirroredCluster:
    """`settings` apply to all clients, unless they have the prefix `producer.`, `consumer.` or `admin.`."""

    alias: str
    settings: Mapping[str, str]

    def producer(self, needed: Mapping[str, str]) -> dict[str, str]:
        """`needed` holds defaults, which configured settings override."""
        return self._of("producer", needed)

    def consumer(self, needed: Mapping[str, str]) -> dict[str, str]:
        return self._of("consumer", needed)

    def admin(self) -> dict[str, str]:
        return self._of("admin", {})

    @property
    def has_credentials(self) -> bool:
        """Whether the mirror's clients authenticate, with SASL or with a client certificate."""
        return any(_authenticates(self._of(kind, {})) for kind in KINDS)

    def _of(self, kind: str, needed: Mapping[str, str]) -> dict[str, str]:
        prefix = f"{kind}."
        common = {name: value for name, value in self.settings.items() if name in KINDS[kind]}
        own = {name.removeprefix(prefix): value for name, value in self.settings.items() if name.startswith(prefix)}
        return dict(needed) | common | own


def _authenticates(settings: Mapping[str, str]) -> bool:
    protocol = settings.get("security.protocol", "").upper()
    has_certificate = any(settings.get(name) for name in _CERTIFICATE_SETTINGS)
    return protocol.startswith("SASL") or (protocol == "SSL" and has_certificate)
