"""Hides secrets in connector configurations, wherever the console shows them."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final
from urllib.parse import quote, unquote

from odradek.client import Header
from odradek.console.errors import Failure

HIDDEN: Final = "[hidden]"
_SECRET_NAME: Final = re.compile(
    r"pass(?:word|wd|phrase)|secret|token(?![._-]?(?:endpoint|url))|jaas|credential(?!s\.source)|private|user\.info|authorization|headers$"
    r"|(?:api|access|account|keystore|ssl|auth|license|customer)[._-]?key|connection[._-]?string|keyfile|headers\.additional|\.masked$",
    re.IGNORECASE,
)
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
_CONFIG_KEYS: Final = (b"connector-", b"task-", b"session-key")
_CONNECT_KEYS: Final = (*_CONFIG_KEYS, b"status-connector-", b"status-task-")


def redacted_config(config: Mapping[str, object], secret_names: Collection[str] = ()) -> dict[str, str]:
    """The configuration for display. `secret_names` are the settings that the plugin declares as passwords."""
    return {name: _redacted(name, "" if value is None else str(value), secret_names) for name, value in config.items()}


def _redacted(name: str, value: str, secret_names: Collection[str]) -> str:
    if value and (name in secret_names or is_secret(name)) and not _REFERENCE.fullmatch(value):
        return HIDDEN
    return redacted_text(value)


def secrets_of(config: Mapping[str, object], secret_names: Collection[str] = ()) -> list[str]:
    """What `redacted_config` hides, in each spelling that a message, a URL, JSON or SQL would give it."""
    found = {str(config[name]) for name, shown in redacted_config(config, secret_names).items() if shown == HIDDEN}
    found |= {one[2].strip("'\"{}") for value in config.values() for pattern in _EMBEDDED for one in pattern.finditer(str(value))}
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


@contextmanager
def hiding(secrets: Collection[str]) -> Iterator[None]:
    """Redact a Failure that the block raises."""
    try:
        yield
    except Failure as failure:
        raise Failure(failure.title, redacted_text(failure.detail, secrets), status=failure.status) from None


def is_secret(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def redacted_text(text: str, secrets: Collection[str] = ()) -> str:
    """A log line or an error message without `secrets` and without passwords in URLs."""
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    for pattern in _EMBEDDED:
        text = pattern.sub(rf"\1{HIDDEN}", text)
    return text


def redacted_json(data: object, secrets: Collection[str] = ()) -> object:
    """A response of the SQL server, which can contain configurations as objects or as lists of names and values."""
    if isinstance(data, list):
        return [redacted_json(one, secrets) for one in data]
    if not isinstance(data, dict):
        return redacted_text(data, secrets) if isinstance(data, str) else data
    names = {name for name, one in data.items() if isinstance(one, str) and one and is_secret(name)}
    if data.get("value") and is_secret(str(data.get("name"))):
        names.add("value")
    return {name: HIDDEN if name in names else redacted_json(one, secrets) for name, one in data.items()}


def is_redacted(key: bytes | None, value: bytes | None) -> bool:
    """Whether a record is a copy of one whose secrets `redacted_value` has hidden."""
    return key is not None and value is not None and key.startswith(_CONFIG_KEYS) and HIDDEN.encode() in value


def is_config_record(key: bytes | None, value: bytes | None) -> bool:
    """Whether a record has the form of a configuration or a session key in Connect's config topic, which can have any name."""
    data = _json_object(value) if key is not None and key.startswith(_CONFIG_KEYS) else {}
    if key == b"session-key":
        return "algorithm" in data
    return isinstance(properties := data.get("properties"), dict) and ("connector.class" in properties or "task.class" in properties)


def redacted_value(key: bytes | None, value: bytes | None) -> bytes | None:
    """A record's value. If it is from Connect's config or status topic, its secrets are hidden."""
    if key is None or not key.startswith(_CONNECT_KEYS):
        return value
    data = _json_object(value)
    if is_config_record(key, value):
        if key == b"session-key":
            return json.dumps({**data, "key": HIDDEN}).encode()
        shown = redacted_config(data["properties"])
        if any(HIDDEN in one for one in shown.values()):
            return json.dumps({**data, "properties": shown}).encode()
    elif "worker_id" in data and isinstance(trace := data.get("trace"), str) and (redacted := redacted_text(trace)) != trace:
        return json.dumps({**data, "trace": redacted}).encode()
    return value


def redacted_header(header: Header) -> Header:
    """The error message and the stack trace of a record in a Connect DLQ can quote a connection string."""
    name, value = header
    if value is None or not name.startswith("__connect.errors.exception."):
        return header
    return Header(name, redacted_text(value.decode(errors="surrogateescape")).encode(errors="surrogateescape"))


def _json_object(value: bytes | None) -> dict[str, Any]:
    try:
        return json.loads(value) if value is not None and value.startswith(b"{") else {}
    except (ValueError, RecursionError):
        return {}
