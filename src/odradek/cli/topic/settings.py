"""Reads the topic settings of `topic create` and `topic alter`."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.topic.setting_units import without_unit


def topic_settings_of(assignments: Sequence[str]) -> dict[str, str]:
    """Parse `--set` options, whose durations and sizes can have units. Raises CommandFailed."""
    settings = {}
    for name, text in parse_assignments(assignments, option="--set").items():
        try:
            settings[name] = without_unit(name, text)
        except ValueError as error:
            raise CommandFailed(f"--set {name}: {error}", code=ExitCode.WRONG_USAGE) from None
    return settings
