"""Finds the secrets in a connector's configuration, and hides them in text."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from typing import Final
from urllib.parse import quote, unquote

HIDDEN: Final = "[hidden]"
_SECRET_NAME: Final = re.compile(
    r"pass(?:word|wd|phrase)|secret|token(?![._-]?(?:endpoint|url))|jaas|credential(?!s\.source)|private|user\.info|authorization|headers$"
    r"|(?:api|access|account|keystore|ssl|auth|license|customer)[._-]?key|connection[._-]?string|keyfile|headers\.additional|\.masked$"
    r"|pwd|(?:^|[._-])(?:pass|pw|psk|pin)$|(?:encryption|decryption|master|signing|hmac|cipher|crypto|shared|subscription)[._-]?key",
    re.IGNORECASE,
)
# These select a method, such as `http.authorization.type`, whatever the rest of the name is.
_CHOICE_NAME: Final = re.compile(r"[._-]type$", re.IGNORECASE)
_PARAMETER: Final = r"(?:pass(?:word|wd|phrase)|pwd|secret|token|(?:api|access|account|private|secret)[._-]?key|sig(?:nature)?)"
# Secrets inside a longer text. The first group precedes the secret, which is the second.
_EMBEDDED: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        # scheme://user:password@host
        r"(://[^/:@\s]{0,256}:)(\S{1,512})(?=@)",
        # jdbc:oracle:thin:user/password@host
        r'(oracle:\w{1,16}:[^/@\s]{1,256}/)("[^"]{1,512}"|\S{1,512})(?=@)',
        # password=..., also with the quotes of libpq and JAAS, or the braces of ODBC
        rf"""({_PARAMETER} ?= ?)('(?:[^'\\]|\\.){{1,512}}'|"(?:[^"\\]|\\.){{1,512}}"|\{{(?:[^}}]|\}}\}}){{1,512}}\}}|[^&;\s]+)""",
        # "password": "..."
        rf'({_PARAMETER}" ?: ?")((?:[^"\\]|\\.)+)',
    )
)
# A shorter secret would hide parts of ordinary words.
SECRET_LENGTH_MIN: Final = 4
# A reference to a config provider, which names a secret without containing it.
_REFERENCE: Final = re.compile(r"\$\{[^}]*\}")
# A webhook's URL is its credential, and a request can have one under any name.
HTTP_URL: Final = re.compile(r"(https?://)([^/?#\s]*@)?([^/?#,\s]*/?)((?:(?!,\s*http)\S)*)", re.IGNORECASE)
REQUEST_PARTS: Final = ("http.request.params", "http.request.body", "batch.prefix", "batch.suffix")
SALT: Final = re.compile(r"(?<=\.with\.salt\.)\S+")


def redacted_config(config: Mapping[str, object], secret_names: Collection[str] = ()) -> dict[str, str]:
    """The configuration for display. `secret_names` are the settings that the plugin declares as passwords."""
    shown = {name: _redacted(name, "" if value is None else str(value), secret_names) for name, value in config.items()}
    # CREATE SINK treats the path and the query of a webhook as secrets.
    if "copy.id" in shown and "http.url" in shown:
        shown["http.url"] = origins_only(shown["http.url"])
    return shown


def reader_config(config: Mapping[str, object], secret_names: Collection[str]) -> dict[str, str]:
    """Like `redacted_config`, but also without salts, request bodies, and the paths and queries of HTTP URLs."""
    return {SALT.sub(HIDDEN, name): origins_only(text) for name, text in redacted_config(config, {*secret_names, *REQUEST_PARTS}).items()}


def origins_only(text: str) -> str:
    return HTTP_URL.sub(lambda url: url[1] + (f"{HIDDEN}@" if url[2] else "") + url[3] + (HIDDEN if url[4] else ""), text)


def _redacted(name: str, value: str, secret_names: Collection[str]) -> str:
    if value and (name in secret_names or is_secret(name)) and not _REFERENCE.fullmatch(value):
        return HIDDEN
    return redacted_text(value)


def secrets_of(config: Mapping[str, object], secret_names: Collection[str] = ()) -> list[str]:
    """What `redacted_config` hides, in each spelling that a message, a URL, JSON or SQL would give it."""
    found = {str(config[name]) for name, shown in redacted_config(config, secret_names).items() if shown == HIDDEN}
    embedded = (one[2] for value in config.values() for pattern in _EMBEDDED for one in pattern.finditer(str(value)))
    found |= {one.strip("'\"{}") for one in embedded if not _REFERENCE.fullmatch(one.strip("'\""))}
    # A switch can have a name like a secret's, as `store.kafka.headers` has.
    found = {one for one in found if one.lower() not in ("true", "false")}
    spellings = {
        text
        for one in found
        for text in (
            one,
            unquote(one),
            quote(one, safe="", errors="replace"),
            json.dumps(one, ensure_ascii=False)[1:-1],
            one.replace("'", "''"),
        )
    }
    return sorted(one for one in spellings if len(one) >= SECRET_LENGTH_MIN)


def is_secret(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None and _CHOICE_NAME.search(name) is None


def without_secrets(text: str, secrets: Collection[str]) -> str:
    # The longest comes first, because one secret may contain another.
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    return text


def redacted_text(text: str, secrets: Collection[str] = ()) -> str:
    """A log line or an error message without `secrets` and without passwords in URLs."""
    text = without_secrets(text, secrets)
    for pattern in _EMBEDDED:
        text = pattern.sub(rf"\1{HIDDEN}", text)
    return text
