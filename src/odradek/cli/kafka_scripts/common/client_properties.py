"""The settings of a producer or consumer on a script's command line: a file, and single ones that come before it.

Kafka 4.2 gave the options new names; the old ones work, and a line on standard error names the new one.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence

from odradek.cli.kafka_scripts.common.cluster_access import properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options


def properties_of(options: Options, files: Sequence[str], singles: Sequence[str]) -> dict[str, str]:
    """What the file and the options say; of each the first name is the new one. Raises OptionMistake."""
    file = options.value(renamed(options, files))
    return {**properties_in(file), **pairs(options.values(renamed(options, singles)))}


def renamed(options: Options, names: Sequence[str]) -> str:
    """The one of the names that is given. Raises OptionMistake where several are."""
    given = options.given(reversed(names))
    if len(given) > 1:
        raise OptionMistake(f"Options --{names[0]} and --{given[0]} cannot be specified together.")
    if given and given[0] != names[0]:
        print(f"--{given[0]} is deprecated and will be removed in a future version. Use --{names[0]} instead.", file=sys.stderr)
    return given[0] if given else names[0]


def pairs(given: Iterable[str]) -> Mapping[str, str]:
    """`name=value`; the value may have further equals signs, and may be missing."""
    return {name: value for name, _, value in (one.partition("=") for one in given)}


def is_true(text: str | None) -> bool:
    return text is not None and text.strip().lower() == "true"
