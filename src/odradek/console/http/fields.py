"""Reads and validates the fields of a query string or a submitted form."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from typing import Final, final

from odradek.console.errors import Failure

_INTEGER: Final = re.compile(r"-?[0-9]{1,19}")
INT32_MAX: Final = 2**31 - 1
INT64_MAX: Final = 2**63 - 1


@final
class Fields:
    """With `is_draft`, the form is still being filled in, and a missing required field reads as a placeholder."""

    def __init__(self, pairs: Iterable[tuple[str, str]], *, is_draft: bool = False) -> None:
        self.is_draft = is_draft
        self._values: dict[str, list[str]] = {}
        for name, value in pairs:
            self._values.setdefault(name, []).append(value)

    def __contains__(self, name: str) -> bool:
        return name in self._values

    def all(self, name: str) -> list[str]:
        return self._values.get(name, [])

    def exact(self, name: str, default: str = "") -> str:
        """The field with its whitespace."""
        return self._values.get(name, [default])[-1]

    def text(self, name: str, default: str = "") -> str:
        return self.exact(name).strip() or default

    def required(self, name: str) -> str:
        """The field with its whitespace, which can be part of an existing name."""
        if value := self.exact(name):
            return value
        if self.is_draft:
            return name.upper()
        raise Failure(f"The {_label(name)} is required")

    def name(self, field: str) -> str:
        """A required name that the user has typed. Spaces around it would create a twin that looks the same, so they are dropped."""
        if value := self.required(field).strip():
            return value
        raise Failure(f"The {_label(field)} is required")

    def flag(self, name: str) -> bool:
        return self.text(name) not in ("", "0", "false")

    def choice(self, name: str, choices: Collection[str]) -> str:
        """The first choice is the default."""
        value = self.text(name, next(iter(choices)))
        if value not in choices:
            raise Failure(f"The {_label(name)} is invalid", f"Choose from {', '.join(choices)}.")
        return value

    def integer(self, name: str, minimum: int = 0, maximum: int = INT32_MAX) -> int | None:
        """None if the field is empty."""
        if not (value := self.text(name)):
            return None
        if not _INTEGER.fullmatch(value) or not minimum <= int(value) <= maximum:
            raise Failure(f"The {_label(name)} is invalid", f"Enter a whole number from {minimum:,} to {maximum:,}.")
        return int(value)

    def required_integer(self, name: str, minimum: int = 0, maximum: int = INT32_MAX) -> int:
        value = self.integer(name, minimum, maximum)
        if value is None and not self.is_draft:
            raise Failure(f"The {_label(name)} is required")
        return max(minimum, 0) if value is None else value

    def time_ms(self, name: str) -> int:
        """An ISO 8601 time. Without a zone it is UTC."""
        try:
            found = datetime.fromisoformat(self.text(name))
            return max(0, round((found if found.tzinfo else found.replace(tzinfo=UTC)).timestamp() * 1_000))
        except ValueError, OverflowError:
            raise Failure(f"The {_label(name)} is invalid", "Enter a time such as 2026-01-31T12:00:00.") from None

    def assignments(self, name: str) -> dict[str, str]:
        """One `name=value` per line."""
        return {key: value.strip() for key, value in self.pairs(name)}

    def pairs(self, name: str) -> list[tuple[str, str]]:
        """One `name=value` per line, where names may repeat."""
        found = []
        for line in self.exact(name).split("\n"):
            key, separator, value = line.partition("=")
            if separator and key.strip():
                found.append((key.strip(), value))
            elif line.strip() and not self.is_draft:
                raise Failure(f"A line of the {_label(name)} is invalid", "Write one name=value per line.")
        return found

    def with_prefix(self, prefix: str) -> dict[str, str]:
        """The fields whose names start with `prefix`, by the rest of their names."""
        return {name.removeprefix(prefix): values[-1] for name, values in self._values.items() if name.startswith(prefix)}


def _label(name: str) -> str:
    return name.replace("_", " ")
