"""The ACLs that a `dlq` command needs, which it prints as one command when it is denied."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterable
from enum import Enum, auto
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.share_dlq_names import group_id_of, is_share_dlq, source_of
from odradek.cli.common.chosen_cluster import failure_of, settings_for
from odradek.cli.problems import CommandFailed
from odradek.client.dead_letters.core.letter import DeadLetter, Owner, OwnerKind
from odradek.client.grants import Grant, grant_advice, is_denial
from odradek.toolkit.dead_letters.resolution import state_group

# Headers can be forged, so a name from them must not be a wildcard or another type of resource.
_TOPIC_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,249}")
_NAMES_MAX: Final = 20


class Action(Enum):
    READ = auto()
    DISCARD = auto()
    RETRY = auto()
    PURGE = auto()


@final
class NeededAccess:
    """Only the records name their owners and origins, so the list grows while the DLQ is read."""

    def __init__(self, options: argparse.Namespace, topic: str, action: Action) -> None:
        # The topics that a retry writes to, once its route is known.
        self.targets: list[str] | None = None
        self._options = options
        self._topic = topic
        self._action = action
        self._origins_by_owner: dict[Owner, set[str]] = {}
        if is_share_dlq(topic) and (name := group_id_of(topic)) is not None:
            self.add(Owner(OwnerKind.SHARE_GROUP, name), ())

    def add(self, owner: Owner, letters: Iterable[DeadLetter]) -> None:
        if len(self._origins_by_owner) < _NAMES_MAX and owner.name.isprintable() and "*" not in owner.name:
            origins = {letter.origin.topic for letter in letters if letter.owner == owner and letter.origin is not None}
            self._origins_by_owner[owner] = set(sorted(filter(_TOPIC_NAME.fullmatch, origins))[:_NAMES_MAX])

    def failure(self, error: CommandFailed | OdradekError) -> CommandFailed:
        if isinstance(error, CommandFailed) or not is_denial(error):
            return failure_of(error)
        return CommandFailed(str(error), help_line=grant_advice(settings_for(["sasl.username"], self._options), self._grants()))

    def _grants(self) -> list[Grant]:
        # An automatic DLQ has the ACLs of its source.
        topic = source_of(self._topic) or self._topic
        grants = [("--read", topic)]
        if self._action is Action.PURGE:
            grants.append(("--delete", topic))
        for owner, origins in sorted(self._origins_by_owner.items()):
            state_option = "--read" if self._action in (Action.DISCARD, Action.RETRY) else "--describe"
            grants.append((state_option, f"group:{state_group(self._topic, owner)}"))
            if self._action is Action.RETRY and owner.name:
                grants += self._retry_grants(owner, sorted(origins))
        return grants

    def _retry_grants(self, owner: Owner, origins: list[str]) -> list[Grant]:
        if owner.kind is OwnerKind.SHARE_GROUP:
            reads = [("--read", name) for name in (f"group:{owner.name}", *origins)]
            return reads + [("--write", source_of(name) or name) for name in self.targets or ()]
        if owner.kind is OwnerKind.GROUP:
            return [("--describe", f"group:{owner.name}"), *(("--write", name) for name in self.targets or origins)]
        return []
