"""Creates a source's topics according to `topic.creation.*` (KIP-158). Without these settings, the broker auto-creates them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import SettingError
from odradek.base.java.regex import compile_pattern
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.connect.client_settings import ClientSettings

PREFIX: Final = "topic.creation."
DEFAULT: Final = "default"
CLEANUP_POLICY: Final = "cleanup.policy"
COMPACT: Final = "compact"
_OWN: Final = frozenset({"include", "exclude", "partitions", "replication.factor"})


@final
@dataclass(frozen=True, slots=True)
class TopicRules:
    """The settings of each topic creation group in match order, with `default` last. Empty if topic creation is not configured."""

    groups: Sequence[tuple[str, Mapping[str, str]]] = ()

    @classmethod
    def read(cls, config: Mapping[str, str]) -> TopicRules:
        """Raises SettingError."""
        given = {name.removeprefix(PREFIX): text for name, text in config.items() if name.startswith(PREFIX)}
        if not given:
            return cls()
        names = [one.strip() for one in given.get("groups", "").split(",") if one.strip()]
        groups = [
            (name, {key.removeprefix(f"{name}."): text for key, text in given.items() if key.startswith(f"{name}.")}) for name in names
        ]
        groups.append((DEFAULT, {key.removeprefix("default."): text for key, text in given.items() if key.startswith("default.")}))
        for needed in ("replication.factor", "partitions"):
            text = groups[-1][1].get(needed)
            if text is None:
                raise SettingError(f'Missing required configuration "{PREFIX}{DEFAULT}.{needed}" which has no default value.')
            if not re.fullmatch(r"-1|[1-9][0-9]*", text.strip()):
                raise SettingError(
                    f"Invalid value {text} for configuration {PREFIX}{DEFAULT}.{needed}: it must be -1 or a positive integer"
                )
        return cls(groups)

    def topic(self, name: str) -> NewTopic | None:
        """Return the specification for a new topic, or None to leave its creation to the broker."""
        if not self.groups:
            return None
        fallback = self.groups[-1][1]
        chosen = next((settings for _, settings in self.groups[:-1] if _matches(settings, name)), {})
        settings = {**fallback, **chosen}
        return NewTopic(
            int(settings["partitions"]),
            int(settings["replication.factor"]),
            {key: text for key, text in settings.items() if key not in _OWN},
        )


def _matches(settings: Mapping[str, str], name: str) -> bool:
    """`include` and `exclude` are comma-separated lists of regular expressions."""
    included, excluded = (settings.get(key, "").split(",") for key in ("include", "exclude"))
    return any(compile_pattern(one.strip()).fullmatch(name) for one in included) and not any(
        compile_pattern(one.strip()).fullmatch(name) for one in excluded
    )


@final
class TopicCreation:
    """Sends one CreateTopics request per topic."""

    def __init__(self, rules: TopicRules, client: ClientSettings) -> None:
        self._rules = rules
        self._client = client

    async def ensure(self, name: str) -> None:
        """Create the topic if it does not exist and topic creation is configured. Raises ClientError."""
        if self._rules.groups:
            await self.create(name)

    async def deleted(self, names: Collection[str]) -> list[str]:
        """Those of the topics that `ensure` would create. Raises ClientError."""
        if not (self._rules.groups and names):
            return []
        async with Admin(settings=self._client.admin()) as admin:
            described = (await admin.describe_topics(names)).topics
        return [name for name, topic in described.items() if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]

    async def create(self, name: str, *, is_compacted: bool = False, partitions: int | None = None) -> None:
        """Create the topic if it does not exist. Raises ClientError, or SettingError if its rules contradict `is_compacted`."""
        new = self._rules.topic(name) or NewTopic()
        if partitions is not None:
            new = replace(new, partition_count=partitions)
        if is_compacted:
            if (policy := new.settings.get(CLEANUP_POLICY, COMPACT)) != COMPACT:
                raise SettingError(f"topic.repair needs {CLEANUP_POLICY}={COMPACT} for {name}, but {PREFIX}* sets {policy}")
            new = replace(new, settings={**new.settings, CLEANUP_POLICY: COMPACT})
        async with Admin(settings=self._client.admin()) as admin:
            try:
                (await admin.create_topics({name: new})).single()
            except BrokerError as error:
                if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise
