"""Authorizes the topics of one task, and remembers them so that the worker notices a revocation."""

from __future__ import annotations

from typing import final

from odradek.connect.access.rights import Denial, Rights, Use
from odradek.connect.core.configs import Config
from odradek.connect.plugin.errors import AccessDenied
from odradek.security.acl import AclOperation


@final
class TaskRights:
    """It runs in the worker's event loop. `Host` describes the coroutines."""

    def __init__(self, rights: Rights, config: Config) -> None:
        self._rights = rights
        self._config = config
        self._uses: set[Use] = set()

    def denial(self) -> Denial | None:
        return self._rights.denial(self._config, self._uses)

    def error(self, denial: Denial) -> AccessDenied:
        return AccessDenied(self._rights.report(self._config, denial))

    async def authorize(self, operation: AclOperation, topic: str) -> None:
        self._uses.add(use := Use(operation, topic))
        if denial := self._rights.denial(self._config, [use]) or await self._rights.creation_denial(self._config, [use]):
            raise self.error(denial)

    def problem(self, operation: AclOperation, topic: str) -> str:
        """The denial of an operation without which the task can continue; empty if it is allowed."""
        denial = self._rights.denial(self._config, [Use(operation, topic)])
        return "" if denial is None else f"the connector's owner may not {denial.what}"

    async def confirm_rights(self) -> None:
        await self._rights.access.refresh()
        if denial := self.denial():
            raise self.error(denial)

    async def readable_topics(self) -> list[str]:
        return await self._rights.readable_topics(self._config)
