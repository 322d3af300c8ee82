"""Validates the name of a share group's dead letter topic (KIP-1191)."""

from __future__ import annotations

import re

from odradek.base.errors import SettingError
from odradek.config.value_text import invalid_value


def check_dead_letter_topic_name(setting_name: str, topic: str) -> None:
    """Accept an empty text, or a legal topic name that is not reserved for internal topics.

    Apache Kafka accepts an illegal name too, and then cannot write any dead letter record.

    Raises:
        SettingError: the message goes to the client with INVALID_CONFIG.
    """
    if topic.startswith("__"):
        raise SettingError(f"{setting_name}: DLQ topic name must not start with '__'")
    if not re.fullmatch(r"[A-Za-z0-9._-]{0,249}", topic) or topic in (".", ".."):
        raise SettingError(invalid_value(setting_name, topic, "The value must be a legal topic name."))
