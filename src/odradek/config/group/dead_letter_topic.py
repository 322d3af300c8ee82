"""Validates the name of a share group's dead letter topic (KIP-1191)."""

from __future__ import annotations

import re
from typing import final

from odradek.config.value_text import invalid_value


@final
class DeadLetterTopicName:
    """Accepts an empty text, or a legal topic name that is not reserved for internal topics."""

    __slots__ = ()

    def complaint(self, name: str, value: object) -> str | None:
        assert isinstance(value, str), f"{name} is a text, not {value!r}"
        if re.fullmatch(r"[A-Za-z0-9._-]{0,249}", value) and not value.startswith("__") and value not in (".", ".."):
            return None
        return invalid_value(name, value, "The value must be a legal topic name that does not start with '__'.")

    def __str__(self) -> str:
        return "a topic name that does not start with __"
