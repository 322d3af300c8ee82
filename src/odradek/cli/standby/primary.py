"""The primary that a context names, for `odradek up --standby-of` and `odradek standby rejoin`."""

from __future__ import annotations

import os
from typing import Final

from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, settings_of_context
from odradek.cli.problems import CommandFailed
from odradek.cli.standby.role import required_status
from odradek.client.admin.admin import Admin
from odradek.config.broker.standby_link import StandbyLink
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.protocol.standby import StandbyStatus

TIMEOUT_MS: Final = 10_000


def link_of(context: str) -> StandbyLink:
    """The address and the security settings of a context. Raises CommandFailed or SettingError."""
    saved = settings_of_context(context, os.environ)
    security = {setting.name: saved[setting.name] for setting in SECURITY_SETTINGS if setting.name in saved}
    link = StandbyLink(saved[BOOTSTRAP_SERVERS], security)
    link.to_text()
    return link


async def primary_status(context: str, link: StandbyLink) -> StandbyStatus:
    """Raises ClientError, or CommandFailed if the cluster cannot have a standby."""
    async with Admin(link.servers, {**link.settings, "default.api.timeout.ms": TIMEOUT_MS}) as admin:
        status = await required_status(admin, f"the cluster of context {context}")
    if not status.accepts_writes:
        raise CommandFailed(
            f"the cluster of context {context} is not a primary: its role is {status.role}",
            help_line="name the cluster that accepts writes, or promote that one first",
        )
    return status
