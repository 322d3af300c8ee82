"""Reads and sets log levels at run time (KIP-495). Cluster-wide changes arrive through the config topic (KIP-976)."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from typing import Final, final

from odradek.base.json_value import JsonObject
from odradek.connect.core.configs import LevelRequest

ROOT: Final = "root"
_LEVELS: Final = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "WARNING": 30, "ERROR": 40, "FATAL": 50, "OFF": 60}
_LEVEL_NAMES: Final = {5: "TRACE", 10: "DEBUG", 20: "INFO", 30: "WARN", 40: "ERROR", 50: "FATAL", 60: "OFF"}


def is_level(word: str) -> bool:
    """Whether the word is a valid level name."""
    return word.upper() in _LEVELS


@final
class LogLevels:
    """The log levels of this process."""

    def __init__(self) -> None:
        self._modified_ms: dict[str, int] = {}

    def known(self) -> Iterable[str]:
        """The root logger, followed by the loggers that have an explicit level."""
        return (
            ROOT,
            *sorted(name for name, one in logging.root.manager.loggerDict.items() if isinstance(one, logging.Logger) and one.level),
        )

    def shown(self, name: str) -> JsonObject | None:
        """None for a logger that does not exist."""
        if name != ROOT and name not in logging.root.manager.loggerDict:
            return None
        number = _logger(name).getEffectiveLevel()
        return {"level": _LEVEL_NAMES.get(number, str(number)), "last_modified": self._modified_ms.get(name)}

    def change(self, request: LevelRequest) -> list[str]:
        """Set the level of a logger and its descendants, and return their names. An invalid level changes nothing."""
        level = _LEVELS.get(request.level.upper())
        if level is None:
            return []
        below = [one for one in logging.root.manager.loggerDict if one.startswith(f"{request.logger}.")]
        changed = sorted({request.logger, *below}) if request.logger != ROOT else [ROOT]
        for one in changed:
            _logger(one).setLevel(level)
            self._modified_ms[one] = round(time.time() * 1_000)
        return changed


def _logger(name: str) -> logging.Logger:
    return logging.getLogger(None if name == ROOT else name)
