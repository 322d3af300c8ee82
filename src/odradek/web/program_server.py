"""Hosts the HTTP server of a user's program, such as a Streams application or a worker."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.host import HostSettings, Service, hosting
from odradek.web.serving import Served


@asynccontextmanager
async def serving_program(name: str, service: Service, host: HostSettings, users_file: str | None) -> AsyncIterator[Served]:
    """Serve during the block. Raises StartRefused if the address, the users file or a certificate cannot be used."""
    users = None if users_file is None else Path(users_file)
    async with open_access(name, AccessSettings(users=users), {}) as access, hosting(service, host, access) as served:
        yield served
