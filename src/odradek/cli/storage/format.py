"""`odradek storage format`: formats the log directories named in a server.properties, like `kafka-storage format`.

The flags are Kafka's. This module interprets them: the cluster id, the initial voters and the initial feature levels. `broker.formatting`
decides what is written to disk.
"""

from __future__ import annotations

import argparse
import random
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.base.clock import SystemClock
from odradek.base.errors import Misuse, SettingError
from odradek.broker.formatting import FormatRequest, InitialQuorum, format_directories
from odradek.broker.quorum.voters import initial_voters
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.password_input import password_in_file
from odradek.cli.node.exposure import make_new_files_private
from odradek.cli.node.properties import read_properties_file
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.storage.scram_argument import scram_record
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.metadata.feature_levels import (
    ELIGIBLE_LEADER_REPLICAS_VERSION,
    ELIGIBLE_LEADERS_SINCE,
    KRAFT_VERSION,
    METADATA_VERSION,
    METADATA_VERSION_LATEST,
    METADATA_VERSION_NAMES,
    SUPPORTED_FEATURES,
    metadata_version_of,
)
from odradek.protocol.internal_records.metadata import UserScramCredentialRecord
from odradek.raft.voters import VoterSet
from odradek.storage.files.filesystem import RealFileSystem


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-t", "--cluster-id", required=True, metavar="ID", help="from `odradek storage random-uuid`; the same on all nodes")
    parser.add_argument("-c", "--config", required=True, type=Path, metavar="FILE", help="the server.properties of the node")
    voters = parser.add_mutually_exclusive_group()
    voters.add_argument("-s", "--standalone", action="store_true", help="this node is the only voter of a new cluster")
    voters.add_argument("-N", "--no-initial-controllers", action="store_true", help="the node joins an existing quorum")
    voters.add_argument(
        "-I",
        "--initial-controllers",
        metavar="LIST",
        help="the quorum of a new cluster, each controller as id@host:port:directory; the same list for all nodes",
    )
    parser.add_argument("-g", "--ignore-formatted", action="store_true", help="skip directories that are already formatted")
    parser.add_argument("-r", "--release-version", metavar="VERSION", help="use the features of an earlier Kafka, such as 4.0")
    parser.add_argument(
        "-f", "--feature", action="append", default=[], metavar="NAME=LEVEL", help="the initial level of a feature; can be repeated"
    )
    parser.add_argument(
        "-S",
        "--add-scram",
        action="append",
        default=[],
        metavar="MECHANISM=[...]",
        help="an initial SCRAM user: 'SCRAM-SHA-256=[name=alice,password=SECRET]' or @FILE; repeatable",
    )


def run(options: argparse.Namespace) -> int:
    file = read_properties_file(options.config)
    settings = load_broker_settings(file.properties, file)
    quorum = _quorum(options)
    levels = _feature_levels(options.feature)
    metadata_version = _metadata_version(options.release_version, levels.pop(METADATA_VERSION, None))
    _check_features(levels, metadata_version, quorum)
    request = FormatRequest(
        cluster_id=options.cluster_id,
        quorum=quorum,
        metadata_version=metadata_version,
        features=levels,
        ignore_formatted=options.ignore_formatted,
        voters=_voters(settings, options.initial_controllers),
        users=[_user(text) for text in options.add_scram],
        has_automatic_replication=True,
    )
    make_new_files_private(settings)
    sentences = format_directories(settings, request, filesystem=RealFileSystem(), clock=SystemClock(), rng=random.SystemRandom())
    for sentence in sentences:
        print(sentence)
    return ExitCode.DONE


def _user(text: str) -> UserScramCredentialRecord:
    try:
        return scram_record(password_in_file(Path(text[1:])) if text.startswith("@") else text, secrets.token_bytes)
    except Misuse as error:
        raise _wrong(f"--add-scram: {error}") from error


def _quorum(options: argparse.Namespace) -> InitialQuorum:
    if options.standalone:
        return InitialQuorum.STANDALONE
    if options.initial_controllers is not None:
        return InitialQuorum.NAMED
    return InitialQuorum.NONE if options.no_initial_controllers else InitialQuorum.STATIC


def _voters(settings: Settings, text: str | None) -> VoterSet | None:
    """Parse `--initial-controllers`."""
    try:
        return None if text is None else initial_voters(settings, text)
    except SettingError as error:
        raise _wrong(f"--initial-controllers: {error}") from error


def _feature_levels(assignments: Sequence[str]) -> dict[str, int]:
    """Parse `--feature NAME=LEVEL`, and check that this release supports each level."""
    levels = {}
    for name, text in parse_assignments(assignments, option="--feature").items():
        supported = SUPPORTED_FEATURES.get(name)
        if supported is None:
            raise _wrong(f"--feature {name}: unknown feature; choose from {', '.join(sorted(SUPPORTED_FEATURES))}")
        if not text.isdecimal() or not supported.minimum <= int(text) <= supported.maximum:
            raise _wrong(f"--feature {name}={text}: the level must be a number from {supported.minimum} to {supported.maximum}")
        levels[name] = int(text)
    return levels


def _metadata_version(release: str | None, level: int | None) -> int:
    """Return the requested metadata version, given as a release name or as a level."""
    if level is not None and release is not None:
        raise _wrong(f"Use --release-version instead of --feature {METADATA_VERSION}=X to avoid ambiguity.")
    if release is None:
        return METADATA_VERSION_LATEST if level is None else level
    found = metadata_version_of(release)
    if found is None:
        raise _wrong(f"--release-version {release} is unknown; choose from {_names()}")
    return found


def _check_features(levels: Mapping[str, int], metadata_version: int, quorum: InitialQuorum) -> None:
    """Reject incompatible feature levels (`Formatter.calculateEffectiveFeatureLevels`)."""
    if levels.get(ELIGIBLE_LEADER_REPLICAS_VERSION, 0) > 0 and metadata_version < ELIGIBLE_LEADERS_SINCE:
        raise _wrong(
            f"{ELIGIBLE_LEADER_REPLICAS_VERSION} could not be set to 1 "
            f"because it depends on {METADATA_VERSION} level {ELIGIBLE_LEADERS_SINCE}"
        )
    # `kraft.version` is determined by whether the quorum is static or dynamic.
    follows = 0 if quorum is InitialQuorum.STATIC else 1
    if levels.get(KRAFT_VERSION, follows) != follows:
        raise _wrong(
            f"--feature {KRAFT_VERSION}={levels[KRAFT_VERSION]}: the level must be {follows} when the voters are {quorum.value}; omit "
            "the option"
        )


def _wrong(what: str) -> CommandFailed:
    return CommandFailed(what, code=ExitCode.WRONG_USAGE)


def _names() -> str:
    return ", ".join(dict.fromkeys(name.partition("-")[0] for name in METADATA_VERSION_NAMES.values()))
