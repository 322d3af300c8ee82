"""Classifies the settings in a configuration, so that none is ignored silently.

Each setting of a Java connector whose class name we accept is in one of three places on our connector class:

    settings_class        implemented
    ignored_settings      harmless: it cannot change which data goes where, so it only causes a warning
    unsupported_settings  validation fails, unless the value selects the behavior that the connector has anyway

Any other name causes a warning with the nearest known name. A `*` in a name matches any text.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from fnmatch import fnmatchcase
from typing import Final, TypeVar, final

T = TypeVar("T")

# Below this similarity, a suggestion is more confusing than helpful.
SIMILARITY_MIN: Final = 0.7


@final
@dataclass(frozen=True, slots=True)
class Unsupported:
    """A setting that is not implemented. The `accepted` values, in any case, pass validation, and so does an empty value."""

    reason: str
    accepted: tuple[str, ...] = ()

    def accepts(self, text: str) -> bool:
        """Whether the connector already behaves as this value requests."""
        return text.strip().lower() in ("", *(value.lower() for value in self.accepted))


@final
@dataclass(frozen=True, slots=True)
class Findings:
    """Errors and warnings, by setting name. They never contain a value, because it may be a secret."""

    errors: dict[str, str] = field(default_factory=dict)
    warnings: dict[str, str] = field(default_factory=dict)
    # The settings whose warning is that nothing has their name.
    unknown: set[str] = field(default_factory=set)


def each(names: str, entry: T) -> dict[str, T]:
    """Table rows that share one entry; `names` is separated by whitespace."""
    return dict.fromkeys(names.split(), entry)


def classify(
    config: Mapping[str, str], implemented: Collection[str], ignored: Mapping[str, str], unsupported: Mapping[str, Unsupported]
) -> Findings:
    """Check every setting of `config`. An exact name takes precedence over a pattern, and a longer pattern over a shorter one."""
    findings = Findings()
    known = [*implemented, *ignored, *unsupported]
    for name, text in config.items():
        row = _best_match(name, known)
        if row is None:
            findings.warnings[name] = unknown_setting(name, known)
            findings.unknown.add(name)
        elif row in implemented:
            continue
        elif row in ignored:
            findings.warnings[name] = f"{name} has no effect: {ignored[row]}"
        elif not (entry := unsupported[row]).accepts(text):
            remedy = f"Remove it or set it to {' or '.join(entry.accepted)}." if entry.accepted else "Remove it."
            findings.errors[name] = f"{name} is not supported: {entry.reason}. {remedy}"
    return findings


def unknown_setting(name: str, known: Iterable[str]) -> str:
    """The warning for a name that is not in `known`."""
    nearest = get_close_matches(name, list(known), n=1, cutoff=SIMILARITY_MIN)
    return f"{name} is not a known setting and has no effect{f'; did you mean {nearest[0]}?' if nearest else ''}"


def _best_match(name: str, known: Collection[str]) -> str | None:
    if name in known:
        return name
    return max((pattern for pattern in known if "*" in pattern and fnmatchcase(name, pattern)), key=len, default=None)
