"""Converts the `oidc.*` settings of `odradek console`."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.cli.common.password_input import password_in_file
from odradek.cli.problems import CommandFailed
from odradek.config.client.load import load_client_settings
from odradek.config.declaration import optional_string, string
from odradek.console.settings import OidcSettings
from odradek.net.loopback import is_private

SECRET_VARIABLE: Final = "ODRADEK_OIDC_CLIENT_SECRET"
LIBRARIES: Final = ("authlib", "httpx2")
ISSUER = string("oidc.issuer", "", "The provider's issuer URL.")
CLIENT_ID = string("oidc.client.id", "", "The console's client id.")
SECRET_FILE = optional_string("oidc.client.secret.file", "A file with the client secret.")
SCOPE = string("oidc.scope", "profile email", "The scopes to request in addition to openid.")
AUDIENCE = optional_string("oidc.audience", "The audience to request for the access token.")
CA = optional_string("oidc.ca.location", "The CAs of the provider.")


def oidc_settings(given: Mapping[str, str], environment: Mapping[str, str]) -> OidcSettings:
    """Raises SettingError or CommandFailed."""
    if "oidc.client.secret" in given:
        raise SettingError(f"other users can see a command line; pass the secret with {SECRET_FILE.name} or {SECRET_VARIABLE}")
    rows = load_client_settings({one.name: one for one in (ISSUER, CLIENT_ID, SECRET_FILE, SCOPE, AUDIENCE, CA)}, given)
    if not rows[CLIENT_ID] or not is_private(rows[ISSUER]):
        raise SettingError(f"single sign-on needs {CLIENT_ID.name}, and an {ISSUER.name} that uses HTTPS or loopback")
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        raise CommandFailed(
            f"{ISSUER.name} needs libraries that are not installed: {', '.join(missing)}", help_line=install_command("oidc")
        )
    try:
        ssl.create_default_context(cafile=rows[CA])
    except OSError as error:
        raise SettingError(f"{CA.name} cannot be used: {error.strerror or error}") from error
    return OidcSettings(
        issuer=rows[ISSUER],
        client_id=rows[CLIENT_ID],
        client_secret=password_in_file(Path(file)) if (file := rows[SECRET_FILE]) else environment.get(SECRET_VARIABLE) or None,
        scope=" ".join(dict.fromkeys(["openid", *rows[SCOPE].replace(",", " ").split()])),
        audience=rows[AUDIENCE],
        ca=rows[CA],
    )
