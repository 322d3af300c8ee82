"""Stops a service whose configuration has a security setting of Kafka's worker or Confluent's servers that it does not enforce."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.config.client.security_settings import is_custom_security_class

_SECURITY_NAME: Final = re.compile(
    r"(^|\.)(ssl|sasl|security|auth|authentication|authorization|authorizer|authn|oauth|oauthbearer|principal|acl|rbac|csrf|sni|fips)(\.|$)"
    r"|(^|\.)access\.(control|validator)\.|extension\.class|servlet\.initializor|(allow|block|deny)list$|override\.policy"
    r"|^(admin\.listeners|listeners?\.|inter\.(worker|instance)\.|dos\.filter\.|confluent\.metadata\.|public\.key\.path|super\.users)"
    r"|^(response\.http\.headers|reject\.options\.request|nosniff\.|hsts\.|proxy\.protocol\.|mode\.mutability)"
)
# A switch with one of these values requests no protection.
_SWITCH: Final = re.compile(r"(client\.auth|client\.authentication|authentication\.method|\.enabled?)$")
_OFF: Final = ("false", "none", "off")
_REMEDIES: Final = {
    "client.auth": "client certificates are not supported; authenticate callers with --kafka-acls or --users FILE",
    "extension.class": "Java extensions cannot run; authenticate callers with --kafka-acls or --users FILE",
    "authentication.": "JAAS login modules cannot run; authenticate callers with --kafka-acls or --users FILE",
    "keystore": "pass a PEM file with --tls-certificate",
}


def reject_unenforced(settings: Mapping[str, str], is_enforced: Callable[[str], bool]) -> None:
    """Raises SettingError with the names, but not the values, of the security settings that would be ignored."""
    names = [
        name
        for name, text in settings.items()
        if is_custom_security_class(name, text) or (_requests_security(name.lower(), text.strip().lower()) and not is_enforced(name))
    ]
    if names:
        remedies = [f" ({remedy})" for part, remedy in _REMEDIES.items() if any(part in name for name in names)]
        raise SettingError(
            f"{', '.join(sorted(names))}: this service does not enforce {'this' if len(names) == 1 else 'these'}, and a security setting "
            f"is never ignored. Remove {'it' if len(names) == 1 else 'them'}{remedies[0] if remedies else ''}"
        )


def _requests_security(name: str, text: str) -> bool:
    # An empty `admin.listeners` disables the admin routes.
    is_off = (not text and name != "admin.listeners") or (text in _OFF and _SWITCH.search(name) is not None)
    return not is_off and _SECURITY_NAME.search(name) is not None
