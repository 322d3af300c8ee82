"""Parses options as Kafka's scripts do (joptsimple): `--topic x`, `--topic=x` or `-topic x`. Names cannot be abbreviated.

An `OptionTable` is built from the help text. Each line that starts with a dash declares an option's names and value: `N` is an integer,
`[X]` is optional, and no value means a flag. As in Kafka, a value is validated when it is read, with Kafka's error message.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

NUMBER: Final = "N"
HELP: Final = "help"
VERSION: Final = "version"
# Two or more spaces separate an option from its description.
_OPTION: Final = re.compile(r"^((?:-\S+, )*-\S+)(?: (\S.*?))?(?:\s{2,}|$)")


class OptionMistake(Exception):
    """The command line is invalid or has conflicting options. `why` adds details that Kafka's message omits."""

    def __init__(self, sentence: str, why: str | None = None) -> None:
        super().__init__(sentence)
        self.why = why


@final
class Declared(NamedTuple):
    """One option. `value` is its placeholder in the help text, or empty for a flag."""

    name: str
    value: str

    @property
    def is_value_optional(self) -> bool:
        return self.value.startswith("[")


@final
class OptionTable:
    """The options of one script, parsed from its help text."""

    def __init__(self, text: str) -> None:
        self._text = text.strip()
        self.declared: dict[str, Declared] = {HELP: Declared(HELP, ""), VERSION: Declared(VERSION, "")}
        for line in text.splitlines():
            found = _OPTION.match(line)
            if found is not None:
                names = [name.lstrip("-") for name in found[1].split(", ")]
                # The last name is the canonical long name.
                self.declared.update(dict.fromkeys(names, Declared(names[-1], found[2] or "")))

    @property
    def page(self) -> str:
        """The help text with the descriptions aligned in one column."""
        pairs = [
            (found[0].rstrip(), line[found.end() :]) if (found := _OPTION.match(line)) else ("", line) for line in self._text.splitlines()
        ]
        width = max(len(option) for option, _ in pairs)
        return "\n".join(f"{option:<{width}}  {meaning}" if option else meaning for option, meaning in pairs)

    def read(self, words: Sequence[str]) -> Options:
        """Parse a command line.

        Raises:
            OptionMistake: an option is unknown or lacks its value.
        """
        given: dict[str, list[str]] = {}
        order: list[str] = []
        rest = list(words)
        others: list[str] = []
        while rest:
            word = rest.pop(0)
            if word == "--":
                others += rest
                break
            if not _looks_like_option(word):
                others.append(word)
                continue
            name, equals, value = word.lstrip("-").partition("=")
            declared = self.declared.get(name)
            if declared is None:
                raise OptionMistake(f"{name if word.startswith('--') else name[:1]} is not a recognized option")
            order.append(declared.name)
            values = given.setdefault(declared.name, [])
            if equals and declared.value:
                values.append(value)
            elif declared.is_value_optional:
                if rest and not _looks_like_option(rest[0]):
                    values.append(rest.pop(0))
            elif declared.value:
                if not rest:
                    raise OptionMistake(f"Option {name} requires an argument")
                values.append(rest.pop(0))
        return Options(given, others, words, order)


@final
class Options:
    """A parsed command line."""

    def __init__(self, given: Mapping[str, Sequence[str]], others: Sequence[str], words: Sequence[str], order: Sequence[str]) -> None:
        self._given = given
        self._order = order
        self.others = others
        self.words = words

    @property
    def in_order(self) -> Iterator[tuple[str, str | None]]:
        """The options in command-line order, each with its value, or None if it has none."""
        values = {name: iter(found) for name, found in self._given.items()}
        return ((name, next(values[name], None)) for name in self._order)

    def has(self, name: str) -> bool:
        return name in self._given

    def given(self, names: Iterable[str]) -> list[str]:
        """Return those of `names` that were given."""
        return [name for name in names if name in self._given]

    def values(self, name: str) -> Sequence[str]:
        """Return all values of a repeatable option."""
        return self._given.get(name, ())

    def value(self, name: str) -> str | None:
        """Return the option's single value, or None.

        Raises:
            OptionMistake: the option has several values.
        """
        values = self.values(name)
        if len(values) > 1:
            raise OptionMistake(f"Found multiple arguments for option {name}, but you asked for only one")
        return values[0] if values else None

    def number(self, name: str) -> int | None:
        """Return the option's single value as an integer, or None.

        Raises:
            OptionMistake: the option has several values, or its value is not an integer.
        """
        value = self.value(name)
        if value is None:
            return None
        if re.fullmatch(r"[+-]?[0-9]+", value) is None:
            raise OptionMistake(f"Cannot parse argument '{value}' of option {name}")
        return int(value)

    # Required and conflicting options

    def require(self, *names: str) -> None:
        """Raise OptionMistake if any of these options is missing."""
        for name in names:
            if not self.has(name):
                raise OptionMistake(f'Missing required argument "[{name}]"')

    def refuse_with(self, name: str, others: Iterable[str]) -> None:
        """Raise OptionMistake if `name` is given together with any of `others`."""
        if self.has(name):
            for other in self.given(others):
                raise OptionMistake(f'Option "[{name}]" can\'t be used with option "[{other}]"')


def _looks_like_option(word: str) -> bool:
    # By convention, a lone dash is a value that means stdin.
    return word.startswith("-") and word != "-"
