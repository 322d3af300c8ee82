"""Reads and changes the compatibility level of a subject, for the command line and the console."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.versions import NOT_FOUND

_LEVEL_KEY: Final = "compatibilityLevel"


class SubjectLevel(NamedTuple):
    """`is_own` is false if the subject inherits the level from its context or the registry."""

    level: str
    is_own: bool

    def __str__(self) -> str:
        return self.level if self.is_own else f"{self.level} (inherited)"


def read_level(registry: RegistryClient, subject: str) -> SubjectLevel:
    """Raises RegistryError."""
    path = registry_path("config", subject)
    if own := _config(registry, path).get(_LEVEL_KEY):
        return SubjectLevel(own, is_own=True)
    inherited = _config(registry, f"{path}?defaultToGlobal=true") or _config(registry, registry_path("config"))
    return SubjectLevel(inherited.get(_LEVEL_KEY, "BACKWARD"), is_own=False)


def change_level(registry: RegistryClient, subject: str, level: str | None) -> tuple[SubjectLevel, SubjectLevel]:
    """With None, the subject inherits its level again. Return the level before and after. Raises RegistryError."""
    path, before = registry_path("config", subject), read_level(registry, subject)
    if level is not None:
        _change(registry, "PUT", path, {"compatibility": level})
    elif before.is_own:
        # A registry deletes all settings of a subject together, so the others are set again.
        others = {name: value for name, value in _config(registry, path).items() if name != _LEVEL_KEY and value is not None}
        _change(registry, "DELETE", path, None)
        if others:
            _change(registry, "PUT", path, others)
    return before, read_level(registry, subject)


def _config(registry: RegistryClient, path: str) -> dict[str, Any]:
    response = registry.ask("GET", path)
    if not isinstance(response, Refusal):
        return dict(response)
    if response.status != NOT_FOUND:
        raise RegistryRefused("the compatibility level cannot be read", response)
    return {}


def _change(registry: RegistryClient, method: str, path: str, body: object) -> None:
    response = registry.ask(method, path, body)
    if isinstance(response, Refusal):
        raise RegistryRefused("the compatibility level cannot be changed", response)
