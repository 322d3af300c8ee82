"""The note that commands print when they enable schema id validation, whose setting's name suggests more than it checks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_SWITCHES: Final = ("confluent.key.schema.validation", "confluent.value.schema.validation")
_NOTE: Final = "brokers check schema ids, not payloads, and accept any bytes after a valid id; produce with a serializer"


def validation_notes(settings: Mapping[str, str | None]) -> list[str]:
    values = [settings.get(name) or "" for name in _SWITCHES]
    is_enabled = any(value.strip().lower() == "true" for value in values)
    return [_NOTE] if is_enabled else []
