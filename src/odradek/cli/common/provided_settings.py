"""Resolves config provider variables, such as `${env:PASSWORD}`, in a context or in the settings of a SQL server or a mirror."""

from __future__ import annotations

import re
from collections.abc import Mapping

from odradek.base.errors import SettingError
from odradek.base.secret_sources import system_sources
from odradek.config.providers import REFERENCE, SETTING, create_provider, provider_names


def resolved_settings(settings: Mapping[str, str], environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the settings other than `config.providers*`. If that lists no provider, a variable is plain text.

    Raises:
        SettingError: a variable cannot be resolved. The message has no provided value.
    """
    declared = provider_names(settings)

    def value_of(variable: re.Match[str]) -> str:
        if variable[1] not in declared:
            raise SettingError(f"{SETTING} does not list the provider {variable[1]!r}")
        return create_provider(variable[1], settings, system_sources(environment), owner="command")(variable[2] or "", variable[3])

    resolved = {}
    for name, text in settings.items():
        if not name.startswith(SETTING):
            try:
                resolved[name] = REFERENCE.sub(value_of, text) if declared else text
            except SettingError as error:
                raise SettingError(f"{name}: {error}") from error
    return resolved
