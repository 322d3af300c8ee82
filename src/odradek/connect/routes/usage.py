"""Reports the topics and groups that the worker and its connectors use."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final, final

from starlette.requests import Request

from odradek.base.errors import SettingError
from odradek.base.java.regex import compile_pattern
from odradek.connect.access.rights import READ, WRITE
from odradek.connect.core.configs import Config
from odradek.connect.core.connector_settings import LETTERS_TOPIC
from odradek.connect.core.owners import OWNER
from odradek.connect.routes.route import Endpoint
from odradek.connect.store.own_offsets import OWN_TOPIC
from odradek.connect.worker.connectors import Connectors
from odradek.security.acl import ResourceKind
from odradek.services.core.usage import COMPACTED, USAGE_PATH, Role, Use
from odradek.web.access.caller import Need
from odradek.web.host import caller_of
from odradek.web.usage import member_use, owned_use, state_use, usage_response

_USER: Final = "Kafka Connect"


@final
class UsageRoutes:
    """A standalone worker (`is_alone`) has no group, and at most an `offsets_topic`."""

    def __init__(self, connectors: Connectors, *, is_alone: bool, offsets_topic: str | None) -> None:
        self._connectors = connectors
        self._rights = connectors.admission.rights
        self._is_alone = is_alone
        self._offsets_topic = offsets_topic

    def routes(self) -> list[Endpoint]:
        return [Endpoint("GET", USAGE_PATH, self.usage, Need.READ)]

    async def usage(self, request: Request) -> object:
        caller, store = caller_of(request), self._connectors.store
        uses = self._worker_uses()
        for name, config in sorted(store.state.configs.connectors.items()):
            owned = [owned_use(use, caller, config.get(OWNER), "connector") for use in self._connector_uses(name, config)]
            # A group has its connector's name.
            uses += [use for use in owned if not (use.is_hidden and use.kind is ResourceKind.GROUP)]
        return usage_response(self._rights.access, _USER, store.cluster_id, uses, caller)

    def _worker_uses(self) -> list[Use]:
        access, settings = self._rights.access, self._rights.settings
        if self._is_alone:
            return [] if self._offsets_topic is None else [state_use(access, _USER, self._offsets_topic)]
        return [
            state_use(access, _USER, settings.config_storage_topic, partitions=1),
            state_use(access, _USER, settings.offset_storage_topic),
            state_use(access, _USER, settings.status_storage_topic),
            member_use(access, _USER, settings.group_id),
        ]

    def _connector_uses(self, name: str, config: Config) -> Iterator[Use]:
        user, stated = f"connector {name}", []
        # The connector's status reports an invalid setting.
        with suppress(SettingError):
            stated = self._rights.stated_uses(config)
        for needed in dict.fromkeys(stated):
            use = Use(kind=needed.kind, name=needed.name, role=Role.INPUT, user=user, operations=(needed.operation,))
            if needed.kind is ResourceKind.GROUP:
                # An ACL on either name suffices, and the group that exists has the second.
                yield replace(use, name=needed.alternative or needed.name, alias=needed.name, role=Role.MEMBER)
            elif needed.name == config.get(OWN_TOPIC, "").strip():
                yield replace(use, role=Role.STATE, settings=COMPACTED)
            else:
                yield replace(use, role=Role.OUTPUT) if needed.operation is WRITE else use
        stated_topics = {needed.name for needed in stated if needed.kind is ResourceKind.TOPIC}
        is_sink = self._connectors.kind(config) == "sink"
        for topic in self._tracked_topics(name, config, stated_topics, is_sink=is_sink):
            role, operation = (Role.INPUT, READ) if is_sink else (Role.OUTPUT, WRITE)
            yield Use(name=topic, role=role, user=user, operations=(operation,), is_optional=True)

    def _tracked_topics(self, name: str, config: Config, stated: set[str], *, is_sink: bool) -> list[str]:
        """The topics that patterns, tables or transformations have selected. Tracking also remembers those of earlier configurations."""
        tracked = sorted(self._connectors.store.state.statuses.topics.get(name, set()) - stated)
        if is_sink and config.get("topics.regex"):
            with suppress(re.error):
                pattern = compile_pattern(config["topics.regex"])
                return [topic for topic in tracked if pattern.fullmatch(topic)]
        names_its_topics = stated - {config.get(setting, "").strip() for setting in (OWN_TOPIC, LETTERS_TOPIC)}
        return [] if names_its_topics else tracked
