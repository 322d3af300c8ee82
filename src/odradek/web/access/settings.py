"""The operator's choice of authentication and audit log for a service."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import final

from odradek.base.errors import Misuse
from odradek.client.connection.secure_connector import credentials
from odradek.config.client.load import load_known_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.web.access.access import Access
from odradek.web.access.audit import Audit, writing_audit
from odradek.web.access.file_access import RELOAD_S, FileAccess
from odradek.web.access.kafka_access import kafka_access
from odradek.web.periodic import repeating


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AccessSettings:
    """The default admits every caller. `super_users` are those of the brokers, if known."""

    users: Path | None = None
    has_acls: bool = False
    super_users: frozenset[str] | None = None
    audit_file: str = ""
    audit_topic: str = ""

    @property
    def needs_login(self) -> bool:
        return self.has_acls or self.users is not None


@asynccontextmanager
async def open_access(service: str, settings: AccessSettings, client: Mapping[str, str]) -> AsyncIterator[Access]:
    """`client` has the service's own `bootstrap.servers` and security settings. Raises StartRefused or ClientError."""
    async with AsyncExitStack() as stack:
        audit = Audit(is_enabled=settings.needs_login)
        if settings.audit_file or settings.audit_topic:
            audit = await stack.enter_async_context(writing_audit(service, settings.audit_file, settings.audit_topic, client))
        access: Access
        if settings.has_acls:
            access = await stack.enter_async_context(kafka_access(client, audit, settings.super_users))
        elif settings.users is not None:
            access = FileAccess(settings.users, audit, has_subjects=service == "registry")
            await stack.enter_async_context(repeating(access.refresh, RELOAD_S))
        else:
            access = Access(audit)
        access.principal = _own_principal(client)
        yield access


def _own_principal(client: Mapping[str, str]) -> str | None:
    if not client.get("security.protocol", "").upper().startswith("SASL"):
        return None
    table = {setting.name: setting for setting in SECURITY_SETTINGS}
    try:
        user, _ = credentials(load_known_settings(table, client))
    except Misuse:
        return None
    return f"User:{user}"
