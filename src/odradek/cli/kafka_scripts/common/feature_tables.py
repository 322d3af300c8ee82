"""The `version-mapping` and `feature-dependencies` subcommands, shared by `kafka-features` and `kafka-storage`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options
from odradek.metadata.feature_levels import (
    ELIGIBLE_LEADER_REPLICAS_VERSION,
    ELIGIBLE_LEADERS_SINCE,
    FEATURES,
    METADATA_VERSION,
    METADATA_VERSION_LATEST,
    METADATA_VERSION_NAMES,
    SUPPORTED_FEATURES,
    metadata_version_of,
)

VERSION_MAPPING: Final = "version-mapping"
FEATURE_DEPENDENCIES: Final = "feature-dependencies"
TABLES: Final = (VERSION_MAPPING, FEATURE_DEPENDENCIES)
# Feature levels that require a minimum `metadata.version`. All others have no dependencies.
_NEEDED: Final[Mapping[tuple[str, int], int]] = {(ELIGIBLE_LEADER_REPLICAS_VERSION, 1): ELIGIBLE_LEADERS_SINCE}
_INT16_MAX: Final = 0x7FFF


def print_table(command: str, options: Options) -> int:
    """Run one of the two subcommands and return the exit code. Raises OptionMistake."""
    if command == VERSION_MAPPING:
        _print_levels(options.value("release-version"))
        return 0
    if not options.has("feature"):
        raise OptionMistake("argument --feature is required")
    for text in options.values("feature"):
        _print_needed(*_level_in(text))
    return 0


def _print_levels(release: str | None) -> None:
    metadata_version = METADATA_VERSION_LATEST if release is None else level_of_release(release)
    print(f"{METADATA_VERSION}={metadata_version} ({release or METADATA_VERSION_NAMES[metadata_version]})")
    for feature in FEATURES:
        print(f"{feature.name}={feature.default_level(metadata_version)}")


def level_of_release(release: str) -> int:
    """Return the `metadata.version` level of a release. Raises OptionMistake."""
    found = metadata_version_of(release)
    if found is None:
        names = METADATA_VERSION_NAMES.values()
        raise OptionMistake(f"Unknown metadata.version '{release}'. Supported metadata.version are: {', '.join(names)}")
    return found


def _level_in(text: str) -> tuple[str, int]:
    name, equals, level = text.partition("=")
    if not equals:
        raise OptionMistake(f"Can't parse feature=level string {text}: equals sign not found.")
    if not (level.isascii() and level.isdecimal() and int(level) <= _INT16_MAX):
        raise OptionMistake(f"Can't parse feature=level string {text}: unable to parse {level} as a short.")
    return name, int(level)


def _print_needed(name: str, level: int) -> None:
    supported = SUPPORTED_FEATURES.get(name)
    if supported is None:
        raise OptionMistake(f"Unknown feature: {name}")
    if not supported.allows(level):
        is_metadata = name == METADATA_VERSION
        raise OptionMistake(f"Unknown {name} {level}" if is_metadata else f"No feature:{name} with feature level {level}")
    told = f"{name}={level}" + (f" ({METADATA_VERSION_NAMES[level]})" if name == METADATA_VERSION else "")
    needed = _NEEDED.get((name, level))
    if needed is None:
        print(f"{told} has no dependencies.")
    else:
        print(f"{told} requires:\n    {METADATA_VERSION}={needed} ({METADATA_VERSION_NAMES[needed]})")
