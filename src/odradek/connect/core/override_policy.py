"""`connector.client.config.override.policy`: the client settings that a connector may override (KIP-458)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.config.client.security_settings import is_custom_security_class

POLICY: Final = "connector.client.config.override.policy"
ALLOWLIST: Final = "connector.client.config.override.allowlist"
OVERRIDE: Final = re.compile(r"(?:producer|consumer|admin)\.override\.(.*)", re.DOTALL)
_PACKAGE: Final = "org.apache.kafka.connect.connector.policy."
# Our clients also take the credentials of `sasl.jaas.config` as a user and a password.
_OF_PRINCIPAL: Final = ("security.protocol", "sasl.mechanism", "sasl.jaas.config", "sasl.username", "sasl.password")


def policy_of(worker: Mapping[str, str]) -> str:
    """Raises SettingError for a policy or an allowlist that would not be enforced."""
    policy = worker.get(POLICY, "All").strip().removeprefix(_PACKAGE).removesuffix("ConnectorClientConfigOverridePolicy")
    if policy not in ("All", "None", "Principal", "Allowlist"):
        raise SettingError(f"{POLICY}={worker[POLICY]} is not supported: use All, None, Principal or Allowlist")
    if policy != "Allowlist" and worker.get(ALLOWLIST, "").strip():
        raise SettingError(f"{ALLOWLIST} needs {POLICY}=Allowlist")
    return policy


def override_problems(worker: Mapping[str, str], connector: Mapping[str, str]) -> dict[str, str]:
    """Kafka's validation error for each forbidden override."""
    policy = policy_of(worker)
    allowed = _OF_PRINCIPAL if policy == "Principal" else worker.get(ALLOWLIST, "").replace(",", " ").split()
    classes = [name for name, text in connector.items() if OVERRIDE.match(name) and is_custom_security_class(name, text)]
    return {name: f"{name} names a Java class, which cannot run here; remove it." for name in classes} | {
        name: f"The '{policy}' policy does not allow '{found[1]}' to be overridden in the connector configuration."
        for name in connector
        if policy != "All" and (found := OVERRIDE.match(name)) and found[1] not in allowed
    }


def check_overrides(worker: Mapping[str, str], connector: Mapping[str, str]) -> None:
    """Raises SettingError. A connector may have been stored under another policy."""
    if problems := override_problems(worker, connector):
        raise SettingError(" ".join(problems.values()))
