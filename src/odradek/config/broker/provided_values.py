"""Resolves config provider variables, such as `${env:PASSWORD}`, in a node's static settings.

Kafka keeps a variable that it cannot resolve as literal text, so a typo can make `${env:PASWORD}` the password. Here that is an error.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import final

from odradek.base.errors import SettingError
from odradek.base.quick_dataclass import dataclass
from odradek.base.secret_sources import SecretSources
from odradek.config.broker.node_settings import CONFIG_PROVIDERS
from odradek.config.broker.security_support import is_security_name
from odradek.config.providers import REFERENCE, create_provider
from odradek.config.settings import Settings


@final
@dataclass(slots=True)
class ProvidedValues:
    """`properties` has the resolved values, and `names` the settings that had a variable. `errors` has a message by setting name."""

    properties: dict[str, str]
    names: set[str] = field(default_factory=set)
    errors: dict[str, str] = field(default_factory=dict)
    _variable_by_value: dict[str, str] = field(default_factory=dict)

    def masked(self, message: str, names: Iterable[str]) -> str:
        """Replace provided values with their variables in a message about the settings `names`."""
        if self.names.isdisjoint(names) or not self._variable_by_value:
            return message
        # The longest value comes first, because one may contain another. Matches inside a longer word are a coincidence.
        values = "|".join(map(re.escape, sorted(self._variable_by_value, key=len, reverse=True)))
        return re.sub(rf"(?<![^\W_])(?:{values})(?![^\W_])", lambda found: self._variable_by_value[found[0]], message)

    def remember(self, value: str, variable: str) -> None:
        """Record a value for `masked`. Validation messages quote lists one entry at a time."""
        for part in (value, *value.split(",")):
            if part.strip():
                self._variable_by_value[part.strip()] = variable


def resolve_variables(properties: Mapping[str, str], sources: SecretSources) -> ProvidedValues:
    """Resolve every variable in `properties`. A provider is created only if a variable uses it."""
    provided = ProvidedValues(dict(properties))
    try:
        declared = Settings.of({CONFIG_PROVIDERS.name: CONFIG_PROVIDERS}, properties)[CONFIG_PROVIDERS]
    except SettingError as error:
        provided.errors[CONFIG_PROVIDERS.name] = str(error)
        return provided

    def value_of(name: str, variable: re.Match[str]) -> str:
        if variable[1] not in declared:
            if declared or is_security_name(name) or name.endswith(("password", "secret.key")):
                raise SettingError(f"it has a variable of the provider {variable[1]!r}, which {CONFIG_PROVIDERS.name} does not list")
            return variable[0]
        value = create_provider(variable[1], properties, sources, owner="node")(variable[2] or "", variable[3])
        provided.names.add(name)
        provided.remember(value, variable[0])
        return value

    for name, text in properties.items():
        if not name.startswith(CONFIG_PROVIDERS.name):
            try:
                provided.properties[name] = REFERENCE.sub(partial(value_of, name), text)
            except SettingError as error:
                provided.errors[name] = f"Invalid value for configuration {name}: {error}"
    return provided
