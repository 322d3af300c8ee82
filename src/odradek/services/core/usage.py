"""The topics and groups that a service uses, and the changes that would destroy its state. Each service reports them at USAGE_PATH."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, final

from odradek.security.acl import AclOperation, ResourceKind
from odradek.services.core.own_groups import bookkeeper_of

USAGE_PATH: Final = "/v1/usage"
POLICY: Final = "cleanup.policy"
COMPACTED: Final = {POLICY: "compact"}
KEEPS_EVERYTHING: Final = {POLICY: "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_RETENTION: Final = ("retention.ms", "retention.bytes")
# The settings that `setting_problem` examines.
LIFETIME_SETTINGS: Final = (POLICY, *_RETENTION)


class Role(StrEnum):
    """The first three are protected."""

    # The service cannot rebuild it, and chooses its settings.
    STATE = "state"
    AUDIT = "audit"
    # The rows of a materialized view or of a source's table. Only changes are written, so lost rows would not return.
    VIEW = "view"
    # Its name or settings suggest that a program manages it.
    INTERNAL = "internal"
    INPUT = "input"
    OUTPUT = "output"
    # A group whose loss destroys nothing.
    MEMBER = "member"


_PROTECTED: Final = (Role.STATE, Role.AUDIT, Role.VIEW)
_PURPOSES: Final = {
    Role.STATE: "the state",
    Role.AUDIT: "the audit log",
    Role.VIEW: "the rows",
    Role.INTERNAL: "internal data",
    Role.INPUT: "the input",
    Role.OUTPUT: "the output",
    Role.MEMBER: "the members",
}


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """`user` is a phrase such as `connector orders`. It needs `operations` as `principal`, and `settings` and `partitions` on a topic."""

    name: str
    role: Role
    user: str
    kind: ResourceKind = ResourceKind.TOPIC
    is_prefix: bool = False
    settings: Mapping[str, str] = field(default_factory=dict)
    partitions: int | None = None
    principal: str | None = None
    operations: tuple[AclOperation, ...] = ()
    # Another name, an ACL on which also suffices.
    alias: str | None = None
    # Whether the user is the service itself, and not one of its connectors or queries.
    is_service: bool = False
    # Whether the user continues without it, as a sink does without a topic that its pattern matched.
    is_optional: bool = False
    # Whether the caller may not know the user, which `user` then does not name.
    is_hidden: bool = False
    is_guess: bool = False

    @property
    def is_protected(self) -> bool:
        return self.role in _PROTECTED

    @property
    def purpose(self) -> str:
        """A predicate such as `holds the state of the schema registry`."""
        return f"{'appears to hold' if self.is_guess else 'holds'} {_PURPOSES[self.role]} of {self.user}"

    def to_json(self) -> dict[str, object]:
        return {
            "resource": self.kind.name,
            "name": self.name,
            "prefix": self.is_prefix,
            "role": self.role.value,
            "user": self.user,
            "settings": dict(self.settings),
            "partitions": self.partitions,
            "principal": self.principal,
            "operations": [operation.name for operation in self.operations],
            "alias": self.alias,
            "service": self.is_service,
            "optional": self.is_optional,
            "hidden": self.is_hidden,
        }


def parse_uses(response: Any, cluster_id: str | None) -> list[Use]:
    """Read a service's response. Raises ValueError if it is malformed, or if the service belongs to another cluster."""
    try:
        if response["kafka_cluster_id"] != cluster_id:
            raise ValueError(f"it serves the cluster {response['kafka_cluster_id']}, not {cluster_id}")
        return [_parse_use(entry) for entry in response["uses"]]
    except (KeyError, TypeError) as error:
        raise ValueError("its response is not a list of topics and groups") from error


def _parse_use(entry: Any) -> Use:
    return Use(
        kind=ResourceKind[entry["resource"]],
        name=str(entry["name"]),
        is_prefix=bool(entry["prefix"]),
        # A role from a later release gets the strongest protection.
        role=Role(entry["role"]) if entry["role"] in tuple(Role) else Role.STATE,
        user=str(entry["user"]),
        settings=dict(entry["settings"]),
        partitions=entry["partitions"],
        principal=entry["principal"],
        operations=tuple(AclOperation[name] for name in entry["operations"]),
        alias=entry["alias"],
        is_service=bool(entry["service"]),
        is_optional=bool(entry["optional"]),
        is_hidden=bool(entry["hidden"]),
    )


@final
class Usage:
    """The uses of all services, by resource."""

    def __init__(self, uses: Iterable[Use] = ()) -> None:
        self.uses: list[Use] = []
        self._by_name: dict[str, list[Use]] = {}
        self._prefixed: list[Use] = []
        self.add(uses)

    def add(self, uses: Iterable[Use]) -> None:
        for use in uses:
            self.uses.append(use)
            if use.is_prefix:
                self._prefixed.append(use)
            else:
                self._by_name.setdefault(use.name, []).append(use)

    def of(self, name: str, kind: ResourceKind = ResourceKind.TOPIC) -> list[Use]:
        prefixed = [use for use in self._prefixed if name.startswith(use.name)]
        return [use for use in (*self._by_name.get(name, ()), *prefixed) if use.kind is kind]

    def protection(self, name: str, kind: ResourceKind = ResourceKind.TOPIC) -> Use | None:
        """The strongest reason why a topic or group must not be deleted or truncated."""
        protected = [use for use in self.of(name, kind) if use.is_protected]
        if kind is ResourceKind.GROUP and (user := bookkeeper_of(name)):
            protected.append(Use(kind=kind, name=name, role=Role.STATE, user=user))
        return min(protected, key=lambda use: _PROTECTED.index(use.role), default=None)

    def internal_use(self, topic: str) -> Use | None:
        """Why a topic belongs to a program rather than to a folder of definitions."""
        protection = self.protection(topic)
        if protection is not None and protection.role is not Role.VIEW:
            return protection
        return next((use for use in self.of(topic) if use.role is Role.INTERNAL), None)


def partition_problem(use: Use, current: int | None, wanted: int) -> str | None:
    """Why a protected topic cannot have this partition count. `current` is None for a new topic."""
    if use.role is Role.AUDIT or wanted == current:
        return None
    if current is not None:
        return "more partitions would separate a key's new records from its old ones"
    return None if use.partitions in (None, wanted) else f"its partition count must be {use.partitions}"


def setting_problem(use: Use, current: Mapping[str, str], changes: Mapping[str, str | None]) -> str | None:
    """Why a protected topic cannot get these changes. `current` has its effective settings, and None restores an unknown default."""
    if POLICY in changes:
        required, policy = use.settings.get(POLICY, current.get(POLICY)), changes[POLICY]
        if required is not None and (policy is None or _policies(policy) != _policies(required)):
            return f"it needs {POLICY}={required}"
    policy = changes.get(POLICY) or current.get(POLICY, "delete")
    # The operator decides how long audit entries are kept, and a compacted topic ignores retention.
    if use.role is Role.AUDIT or "delete" not in _policies(policy):
        return None
    for name in _RETENTION:
        required = use.settings.get(name, current.get(name))
        if name in changes and required is not None and _limit(changes[name]) < _limit(required):
            return f"it needs {name}={required}" + ("" if _limit(required) == math.inf else " or more")
    return None


def _policies(text: str) -> set[str]:
    return {policy.strip() for policy in text.split(",")}


def _limit(text: str | None) -> float:
    """An unknown or invalid value counts as the shortest."""
    try:
        value = int(text or "")
    except ValueError:
        return 0
    return math.inf if value < 0 else value
