"""Registers a schema that the registry's default compatibility level rejects, for a topic that must follow its table's migrations.

A level that a user has set is never waived. Odradek's registry skips the check for one request. In any other, the subject has the
level NONE for one registration, with a mark by which the next task ends the waiver after a kill.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, final

from odradek.connect.data.errors import DataError
from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, forced_registration, registry_path

log = logging.getLogger("odradek.connect")

_DEFAULT_LEVEL: Final = "BACKWARD"
_NOT_FOUND: Final = 404
# A compatibility group has no effect at the level NONE.
_MARK: Final = "odradek.waiver"


@contextmanager
def waived_compatibility(registry: RegistryClient, subject: str, rejection: RegistryRefused) -> Iterator[None]:
    """Raises DataError if a user has set the level or the connector may not change it, and RegistryUnreachable."""
    path = registry_path("config", subject)
    can_force = _is_own_registry(registry, path)
    if obstacle := _user_setting(registry, path) or (not can_force and _disable_check(registry, path)):
        raise DataError(f"{obstacle}, and {rejection}") from rejection
    log.warning(
        "the default compatibility level was waived for a table's new schema",
        extra={"subject": subject, "help": "the schema has changed incompatibly; check the consumers that have their own reader schema"},
    )
    if can_force:
        with forced_registration(subject):
            yield
        return
    try:
        yield
    finally:
        _restore_level(registry, subject)


@final
class AbandonedWaivers:
    """Ends the waivers that a killed task has left."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self._is_needed: bool | None = None

    def end(self, subject: str) -> None:
        """Raises RegistryUnreachable."""
        path = registry_path("config", subject)
        if self._is_needed is None:
            self._is_needed = not _is_own_registry(self._registry, path)
        if not self._is_needed:
            return
        own = self._registry.ask("GET", path)
        if not isinstance(own, Refusal) and _level(own) == "NONE" and own.get("compatibilityGroup") == _MARK:
            _restore_level(self._registry, subject)


def _restore_level(registry: RegistryClient, subject: str) -> None:
    response = registry.ask("DELETE", registry_path("config", subject))
    if isinstance(response, Refusal):
        log.warning(
            "a subject keeps the compatibility level NONE",
            extra={
                "subject": subject,
                "reason": str(response),
                "help": "send DELETE /config/SUBJECT to the registry to remove this temporary level",
            },
        )


def _inherited_config(registry: RegistryClient, path: str) -> Any:
    return registry.ask("GET", f"{path}?defaultToGlobal=true&showDefault=true")


def _is_own_registry(registry: RegistryClient, path: str) -> bool:
    inherited = _inherited_config(registry, path)
    return not isinstance(inherited, Refusal) and "isDefault" in inherited


def _user_setting(registry: RegistryClient, path: str) -> str:
    """Describe the configuration that a user has given the subject. Empty if it has the default."""
    own = registry.ask("GET", path)
    if not isinstance(own, Refusal):
        return f"the subject has its own compatibility level {_level(own)}"
    if own.status != _NOT_FOUND:
        return _unreadable(own)
    inherited = _inherited_config(registry, path)
    if isinstance(inherited, Refusal):
        return _unreadable(inherited)
    # Only Odradek's registry reports whether BACKWARD was set or is its default.
    if _level(inherited) != _DEFAULT_LEVEL or inherited.get("isDefault") is False:
        return f"the registry's compatibility level is set to {_level(inherited)}"
    return ""


def _disable_check(registry: RegistryClient, path: str) -> str:
    """Return why that is not possible, if so."""
    response = registry.ask("PUT", path, {"compatibility": "NONE", "compatibilityGroup": _MARK})
    if isinstance(response, Refusal):
        return f"the connector cannot waive the subject's compatibility level, which needs AlterConfigs ({response})"
    return ""


def _level(config: Any) -> str:
    return str(config.get("compatibilityLevel"))


def _unreadable(refusal: Refusal) -> str:
    return f"the connector cannot read the subject's compatibility level ({refusal})"
