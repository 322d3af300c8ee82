"""Reads a script's producer or consumer settings from a file and from individual options, which take precedence.

Kafka 4.2 renamed these options. The old names still work and print a deprecation notice to stderr.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence

from odradek.cli.kafka_scripts.common.cluster_access import properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options


def properties_of(options: Options, files: Sequence[str], singles: Sequence[str]) -> dict[str, str]:
    """Merge the file's settings with the individual ones. `files` and `singles` list the new option name first. Raises OptionMistake."""
    file = options.value(renamed(options, files))
    return {**properties_in(file), **pairs(options.values(renamed(options, singles)))}


def renamed(options: Options, names: Sequence[str]) -> str:
    """Return the name that was given, defaulting to the first. Raises OptionMistake if several were given."""
    given = options.given(reversed(names))
    if len(given) > 1:
        raise OptionMistake(f"Options --{names[0]} and --{given[0]} cannot be specified together.")
    if given and given[0] != names[0]:
        print(f"--{given[0]} is deprecated and will be removed in a future version. Use --{names[0]} instead.", file=sys.stderr)
    return given[0] if given else names[0]


def pairs(given: Iterable[str]) -> Mapping[str, str]:
    """Parse `name=value` pairs. A value may be empty or contain more equals signs."""
    return {name: value for name, _, value in (one.partition("=") for one in given)}


def is_true(text: str | None) -> bool:
    return text is not None and text.strip().lower() == "true"
