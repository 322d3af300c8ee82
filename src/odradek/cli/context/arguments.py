"""Helpers shared by the `odradek context` commands: context lookup and redaction of secrets."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_cluster import missing_context
from odradek.cli.context.store import Contexts, contexts_path, read_contexts
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.config.setting import Setting

CLIENT_SETTINGS: Final[Mapping[str, Setting[object]]] = {**CONSUMER_SETTINGS, **PRODUCER_SETTINGS}
HIDDEN: Final = "[hidden]"
# Matches unknown settings that may hold a secret.
_SECRET_NAME: Final = re.compile(r"pass|secret|token(?!\.endpoint)|jaas|credential|private|user\.info|\bkey$", re.IGNORECASE)
_USER_IN_URL: Final = re.compile(r"(?<=://)[^/@\s]+(?=@)")


def saved_contexts() -> tuple[Path, Contexts]:
    """Return the path of the contexts file and its contents."""
    path = contexts_path(os.environ)
    return path, read_contexts(path)


def found_context(contexts: Contexts, name: str) -> str:
    """Return the context's name as the file spells it.

    Raises:
        CommandFailed: the context does not exist.
    """
    found = contexts.spelt(name)
    if found is None:
        raise missing_context(name, contexts.body_by_name)
    return found


def is_secret(name: str) -> bool:
    """Return whether a setting's value must be hidden."""
    setting = CLIENT_SETTINGS.get(name)
    return setting.is_sensitive if setting is not None else _SECRET_NAME.search(name) is not None


def shown_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with their secrets redacted."""
    return {name: HIDDEN if is_secret(name) else _USER_IN_URL.sub(HIDDEN, value) for name, value in settings.items()}


def permission_notes(path: Path, settings: Iterable[str]) -> list[str]:
    """Return a warning if the file holds secrets and other users can read it, as can happen after an editor saves it."""
    if not any(map(is_secret, settings)) or not path.stat().st_mode & 0o077:
        return []
    return [f"warning: others on this machine can read the passwords in {path}: chmod 600 {path}"]
