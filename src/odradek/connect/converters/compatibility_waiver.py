"""Registers a schema that the registry's default compatibility level rejects, for a topic that must follow its table's migrations.

A level that a user has set is never waived. The subject has the level NONE only for the one registration.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from odradek.connect.data.errors import DataError
from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path

log = logging.getLogger("odradek.connect")

_DEFAULT_LEVEL: Final = "BACKWARD"
_NOT_FOUND: Final = 404


@contextmanager
def waived_compatibility(registry: RegistryClient, subject: str, rejection: RegistryRefused) -> Iterator[None]:
    """Raises DataError if a user has set the level or the connector may not change it, and RegistryUnreachable."""
    path = registry_path("config", subject)
    if obstacle := _user_setting(registry, path) or _disable_check(registry, path):
        raise DataError(f"{obstacle}, and {rejection}") from rejection
    log.warning("the default compatibility level was waived for a table's new schema", extra={"subject": subject})
    try:
        yield
    finally:
        response = registry.ask("DELETE", path)
        if isinstance(response, Refusal):
            log.warning("a subject keeps the compatibility level NONE", extra={"subject": subject, "reason": str(response)})


def _user_setting(registry: RegistryClient, path: str) -> str:
    """Describe the configuration that a user has given the subject. Empty if it has the default."""
    own = registry.ask("GET", path)
    if not isinstance(own, Refusal):
        return f"the subject has its own compatibility level {_level(own)}"
    if own.status != _NOT_FOUND:
        return _unreadable(own)
    inherited = registry.ask("GET", f"{path}?defaultToGlobal=true&showDefault=true")
    if isinstance(inherited, Refusal):
        return _unreadable(inherited)
    # Only Odradek's registry reports whether BACKWARD was set or is its default.
    if _level(inherited) != _DEFAULT_LEVEL or inherited.get("isDefault") is False:
        return f"the registry's compatibility level is set to {_level(inherited)}"
    return ""


def _disable_check(registry: RegistryClient, path: str) -> str:
    """Return why that is not possible, if so."""
    response = registry.ask("PUT", path, {"compatibility": "NONE"})
    if isinstance(response, Refusal):
        return f"the connector cannot waive the subject's compatibility level, which needs AlterConfigs ({response})"
    return ""


def _level(config: Any) -> str:
    return str(config.get("compatibilityLevel"))


def _unreadable(refusal: Refusal) -> str:
    return f"the connector cannot read the subject's compatibility level ({refusal})"
