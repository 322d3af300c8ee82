"""`kafka-features`: describes and changes the cluster's feature levels, such as `metadata.version` (`FeatureCommand`)."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Final

from odradek.base.kafka_version import KAFKA_RELEASE
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.feature_tables import TABLES, level_of_release, print_table
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.feature_calls import DescribeFeatures, LevelChange, UpdateFeatures
from odradek.metadata.feature_levels import METADATA_VERSION, METADATA_VERSION_NAMES, default_levels

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

describe  print all features with their levels

upgrade, downgrade, disable  change levels
--feature NAME=LEVEL  the feature (no level with disable); can be repeated
--release-version VERSION  with upgrade and downgrade: the levels of this release, such as 4.3
--unsafe  with downgrade and disable: even if metadata may be lost
--dry-run  validate only

version-mapping  print the levels of --release-version, or of this release
feature-dependencies  print the dependencies of each --feature NAME=LEVEL
""")
COMMANDS: Final = ("describe", "upgrade", "downgrade", "disable", *TABLES)
_DONE: Final = {"upgrade": "upgraded", "downgrade": "downgraded", "disable": "disabled"}


def run(options: Options) -> int:
    command = " ".join(options.others)
    if command not in COMMANDS:
        raise OptionMistake(f"Unknown command {command}", f"choose from {', '.join(COMMANDS)}")
    if command in TABLES:
        return print_table(command, options)
    if not options.has(BOOTSTRAP):
        raise OptionMistake("You must specify either --bootstrap-controller or --bootstrap-server.")
    levels = {} if command == "describe" else levels_in(options, command)

    async def work(cluster: ClusterAccess) -> int:
        if command == "describe":
            await _describe(cluster)
            return 0
        return await _update(cluster, command, levels, options)

    return on_cluster(options, work)


def levels_in(options: Options, command: str) -> Mapping[str, int]:
    """Return the requested feature levels. Raises OptionMistake."""
    release = options.value("release-version")
    features = options.values("feature")
    if command == "disable":
        return dict.fromkeys(features, 0)
    if release is not None:
        if features:
            raise OptionMistake("Can not specify `release-version` with other feature flags.")
        return default_levels(level_of_release(release))
    if not features:
        raise OptionMistake(f"You must specify at least one feature to {command}")
    found: dict[str, int] = {}
    for text in features:
        name, _, level = text.partition("=")
        if name == METADATA_VERSION and not level.isdecimal():
            found[name] = level_of_release(level)
        elif name and level.isascii() and level.isdecimal():
            found[name] = int(level)
        else:
            raise OptionMistake(f"Can't parse feature=level string {text}: expected NAME=LEVEL")
    return found


async def _describe(cluster: ClusterAccess) -> None:
    features = (await cluster.ask(DescribeFeatures(), [WHOLE_CLUSTER])).single()
    for name, found in features.by_name.items():
        lowest, highest, level = (
            METADATA_VERSION_NAMES.get(one, str(one)) if name == METADATA_VERSION else str(one)
            for one in (found.supported_min, found.supported_max, found.level)
        )
        print(
            f"Feature: {name:<42}SupportedMinVersion: {lowest:<17}SupportedMaxVersion: {highest:<17}FinalizedVersionLevel: {level:<17}"
            f"Epoch: {'-' if features.epoch is None else features.epoch}"
        )


async def _update(cluster: ClusterAccess, command: str, levels: Mapping[str, int], options: Options) -> int:
    is_dry_run = options.has("dry-run")
    change = LevelChange.UPGRADE
    if command != "upgrade":
        change = LevelChange.UNSAFE_DOWNGRADE if options.has("unsafe") else LevelChange.SAFE_DOWNGRADE
    outcomes = await cluster.ask(UpdateFeatures(levels, change, is_dry_run=is_dry_run), levels)
    for name in sorted(levels):
        level = "" if command == "disable" else f" to {levels[name]}"
        error = outcomes.refused.get(name)
        if error is not None:
            print(f"{'Can not' if is_dry_run else 'Could not'} {command} {name}{level}. {sentence(error)}")
        else:
            print(f"{name} {'can be' if is_dry_run else 'was'} {_DONE[command]}{level}.")
    if outcomes.refused:
        print(f"{len(outcomes.refused)} out of {len(levels)} operation(s) failed.", file=sys.stderr)
    return FAILED if outcomes.refused else 0


SCRIPT: Final = Script(
    name="kafka-features",
    summary="Shows and changes the feature levels of a cluster.",
    options=OPTIONS,
    examples=(
        "kafka-features --bootstrap-server 127.0.0.1:9092 describe",
        f"kafka-features --bootstrap-server 127.0.0.1:9092 upgrade --release-version {KAFKA_RELEASE} --dry-run",
    ),
    run=run,
)
