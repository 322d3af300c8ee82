"""Formats a node's log directories as `kafka-storage format` does: their identity, the bootstrap metadata and the initial voters.

Every log directory gets `meta.properties` and `bootstrap.checkpoint`. For a dynamic quorum, the metadata log directory also gets the
snapshot at 0-0 that lists the voters (KIP-853). `meta.properties` is written last and marks a directory as formatted, so an interrupted
format can simply be repeated.
"""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import field
from enum import Enum

from odradek.base.clock import Clock, SystemClock
from odradek.base.errors import StartRefused
from odradek.base.identifiers import Uuid, random_uuid, uuid_to_text
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.bootstrap_checkpoint import write_bootstrap
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.quorum.stored_levels import require_supported_levels
from odradek.broker.quorum.voters import local_voter
from odradek.config.broker.listeners import controller_listeners
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_VOTERS, NODE_ID, PROCESS_ROLES
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_ENABLE
from odradek.config.broker.precedence import log_directories, metadata_log_directory
from odradek.config.broker.table import DEFAULT_REPLICATION_FACTOR, MIN_INSYNC_REPLICAS
from odradek.config.settings import Settings
from odradek.controller.activation import bootstrap_records, cluster_default_record
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST, METADATA_VERSION_NAMES
from odradek.protocol.internal_records.metadata import UserScramCredentialRecord
from odradek.raft import metadata_log
from odradek.raft.control_records import QuorumHistory
from odradek.raft.snapshot_files import BOOTSTRAP_SNAPSHOT, encode_snapshot, write_snapshot
from odradek.raft.voters import VoterSet
from odradek.storage.directories.meta_properties import META_PROPERTIES, MetaProperties, read_meta_properties, write_meta_properties
from odradek.storage.directories.restore_marker import require_finished_restores
from odradek.storage.files.disk_space import BALLAST_NAME
from odradek.storage.files.filesystem import FileSystem, RealFileSystem

# Files that an unused directory may contain: from a mount point, a failed start, git (two names), macOS and `rm -r DIR/*`.
HARMLESS_NAMES = frozenset({"lost+found", ".lock", ".gitkeep", ".gitignore", ".DS_Store", BALLAST_NAME})


class InitialQuorum(Enum):
    """How a formatted node determines the quorum's voters."""

    STANDALONE = "this node alone"
    NAMED = "the nodes of --initial-controllers"
    NONE = "others; this node finds them"
    STATIC = "the nodes of controller.quorum.voters"


@dataclass(frozen=True, slots=True, kw_only=True)
class FormatRequest:
    """The options of a format. Directories that are already formatted are an error unless `ignore_formatted` is set.

    `features` override the default levels of `metadata_version`. `voters` are those of a NAMED quorum. `users` are the initial SCRAM
    credentials. With `has_automatic_replication`, a cluster that starts from these directories enables it, unless the settings decide.
    """

    cluster_id: str
    quorum: InitialQuorum
    metadata_version: int = METADATA_VERSION_LATEST
    features: Mapping[str, int] = field(default_factory=dict)
    ignore_formatted: bool = False
    voters: VoterSet | None = None
    users: Sequence[UserScramCredentialRecord] = ()
    has_automatic_replication: bool = False


def format_directories(
    settings: Settings, request: FormatRequest, *, filesystem: FileSystem, clock: Clock, rng: random.Random
) -> list[str]:
    """Format every unformatted log directory, and return a message for each.

    Raises:
        StartRefused: a directory is already formatted or belongs to another cluster or node, or the settings do not fit the quorum.
    """
    _check_quorum(settings, request.quorum)
    if not request.cluster_id or request.cluster_id.strip() != request.cluster_id:
        raise StartRefused("the cluster id is empty or has spaces around it; `odradek storage random-uuid` generates one")
    directories = _all_directories(settings)
    existing = {directory: _identity_of(filesystem, directory) for directory in directories}
    formatted = {directory: meta for directory, meta in existing.items() if meta is not None}
    _check_formatted(formatted, request, settings[NODE_ID])
    require_supported_levels(filesystem, metadata_log_directory(settings))
    said = [
        _format(directory, settings, request, filesystem=filesystem, clock=clock, rng=rng)
        for directory in directories
        if directory not in formatted
    ]
    return said or ["All of the log directories are already formatted."]


def format_if_empty(
    settings: Settings,
    *,
    joined: str | None = None,
    new_cluster_id: str | None = None,
    filesystem: FileSystem | None = None,
    clock: Clock | None = None,
    rng: random.Random | None = None,
) -> str | None:
    """Format empty directories for a new single-node cluster, or to join the cluster `joined`. `new_cluster_id` defaults to a random id.

    Returns the cluster id, or None if the directories are already formatted.

    Raises:
        StartRefused: a directory is neither formatted nor empty.
    """
    filesystem = filesystem or RealFileSystem()
    if not is_first_start(settings, filesystem):
        return None
    rng = rng or random.SystemRandom()
    quorum = InitialQuorum.STATIC if settings[CONTROLLER_QUORUM_VOTERS] else InitialQuorum.STANDALONE
    if joined is not None:
        quorum = InitialQuorum.NONE
    request = FormatRequest(cluster_id=joined or new_cluster_id or uuid_to_text(random_uuid(rng)), quorum=quorum)
    format_directories(settings, request, filesystem=filesystem, clock=clock or SystemClock(), rng=rng)
    return request.cluster_id


def is_first_start(settings: Settings, filesystem: FileSystem) -> bool:
    """Whether all of a node's directories are missing or empty. Returns False if any of them is formatted.

    Raises:
        StartRefused: no directory is formatted, but one is not empty.
    """
    directories = _all_directories(settings)
    if any(_may_be_formatted(filesystem, directory) for directory in directories):
        return False
    for directory in directories:
        _check_empty(filesystem, directory)
    return True


def _may_be_formatted(filesystem: FileSystem, directory: str) -> bool:
    try:
        return filesystem.exists(f"{directory}/{META_PROPERTIES}")
    except OSError:
        # Never create a new cluster over an unreadable disk. Startup either reports the error or continues without that directory.
        return True


def _identity_of(filesystem: FileSystem, directory: str) -> MetaProperties | None:
    try:
        return read_meta_properties(filesystem, directory)
    except OSError as error:
        raise StartRefused(f"{directory}/{META_PROPERTIES} cannot be read: {error.strerror or error}") from error


@dataclass(frozen=True, slots=True)
class DirectoriesReport:
    """The output of `storage info`: the directories, their common identity, and any problems."""

    directories: Sequence[str]
    meta: MetaProperties | None
    problems: Sequence[str]


def inspect_directories(settings: Settings, filesystem: FileSystem) -> DirectoriesReport:
    """Inspect a node's log directories without modifying them."""
    directories = _all_directories(settings)
    problems: list[str] = []
    found: MetaProperties | None = None
    directory_by_id: dict[Uuid, str] = {}
    for directory in directories:
        if not filesystem.is_directory(directory):
            problems.append(f"{directory} is not a directory" if filesystem.exists(directory) else f"{directory} does not exist")
            continue
        try:
            meta = _identity_of(filesystem, directory)
        except StartRefused as refused:
            problems.append(str(refused))
            continue
        if meta is None:
            problems.append(f"{directory} is not formatted.")
            continue
        if found is not None and found.cluster_id != meta.cluster_id:
            problems.append(f"{directory} belongs to cluster {meta.cluster_id}, another directory to {found.cluster_id}")
        if meta.node_id != settings[NODE_ID]:
            problems.append(f"{directory} belongs to node {meta.node_id}, and node.id is {settings[NODE_ID]}")
        if meta.directory_id is not None and (first := directory_by_id.setdefault(meta.directory_id, directory)) != directory:
            problems.append(f"{directory} is the same directory as {first}, or a copy of it; use only one of these paths")
        found = found or meta
    try:
        require_supported_levels(filesystem, metadata_log_directory(settings))
    except StartRefused as refused:
        problems.append(str(refused))
    return DirectoriesReport(directories, found, problems)


def _all_directories(settings: Settings) -> list[str]:
    # The metadata log may have a separate directory, which is formatted like the others.
    return list(dict.fromkeys([*log_directories(settings), metadata_log_directory(settings)]))


def _check_quorum(settings: Settings, quorum: InitialQuorum) -> None:
    is_controller = "controller" in settings[PROCESS_ROLES]
    voters = settings[CONTROLLER_QUORUM_VOTERS]
    if quorum is InitialQuorum.STANDALONE and not is_controller:
        raise StartRefused("a standalone quorum needs this node to be a controller; add controller to process.roles")
    if quorum is not InitialQuorum.STATIC and voters:
        raise StartRefused(
            "controller.quorum.voters defines the voters: remove that setting, or omit --standalone, --initial-controllers and "
            "--no-initial-controllers"
        )
    if quorum is InitialQuorum.STATIC and is_controller and not voters:
        raise StartRefused(
            "Because controller.quorum.voters is not set on this controller, you must specify one of the following: "
            "--standalone, --initial-controllers, or --no-initial-controllers."
        )


def _check_formatted(formatted: dict[str, MetaProperties], request: FormatRequest, node_id: int) -> None:
    for directory, meta in formatted.items():
        if not request.ignore_formatted:
            raise StartRefused(
                f"Log directory {directory} is already formatted. Use --ignore-formatted to ignore this directory and format the others."
            )
        if meta.cluster_id != request.cluster_id:
            raise StartRefused(
                f"Invalid cluster.id in: {directory}/{META_PROPERTIES}. Expected {request.cluster_id}, but read {meta.cluster_id}"
            )
        if meta.node_id != node_id:
            raise StartRefused(f"Invalid node.id in: {directory}/{META_PROPERTIES}. Expected {node_id}, but read {meta.node_id}")


def _check_empty(filesystem: FileSystem, directory: str) -> None:
    if not filesystem.is_directory(directory):
        if filesystem.exists(directory):
            raise StartRefused(f"{directory} is not a directory")
        return
    require_finished_restores(filesystem, [directory])
    names = set(filesystem.list_names(directory)) - HARMLESS_NAMES
    if names:
        raise StartRefused(
            f"{directory} is not formatted and is not empty (it holds {min(names)}): use an empty directory, or format this one with "
            "odradek storage format"
        )


def _format(directory: str, settings: Settings, request: FormatRequest, *, filesystem: FileSystem, clock: Clock, rng: random.Random) -> str:
    try:
        return _write(directory, settings, request, filesystem=filesystem, clock=clock, rng=rng)
    except OSError as error:
        raise StartRefused(
            f"{directory} cannot be formatted: {(error.strerror or str(error)).lower()}; "
            "choose an empty directory that the node's user can write to"
        ) from error


def _write(directory: str, settings: Settings, request: FormatRequest, *, filesystem: FileSystem, clock: Clock, rng: random.Random) -> str:
    now_ms = clock.now_ms()
    directory_id = random_uuid(rng)
    filesystem.make_directories(directory)
    records = [*bootstrap_records(request.metadata_version, request.features), *request.users]
    if request.has_automatic_replication and _leaves_replication_open(settings):
        records.append(cluster_default_record(AUTOMATIC_REPLICATION_ENABLE.name, "true"))
    write_bootstrap(filesystem, directory, records, request.metadata_version, now_ms)
    kind = "data directory"
    if directory == metadata_log_directory(settings):
        kind = "metadata directory"
        voters = _voters_of(settings, request, directory_id)
        if voters is not None:
            own = voters.by_node_id.get(settings[NODE_ID])
            kind = "dynamic metadata non-voter directory" if own is None else "dynamic metadata voter directory"
            directory_id = directory_id if own is None else own.key.directory_id
            _write_voters(directory, voters, filesystem=filesystem, now_ms=now_ms)
    meta = MetaProperties(cluster_id=request.cluster_id, node_id=settings[NODE_ID], directory_id=directory_id)
    write_meta_properties(filesystem, directory, meta, now_ms)
    return f"Formatting {kind} {directory} with metadata.version {METADATA_VERSION_NAMES[request.metadata_version]}."


def _leaves_replication_open(settings: Settings) -> bool:
    if settings.is_given(AUTOMATIC_REPLICATION_ENABLE):
        return False
    return not (settings.is_given(DEFAULT_REPLICATION_FACTOR) and settings.is_given(MIN_INSYNC_REPLICAS))


def _voters_of(settings: Settings, request: FormatRequest, directory_id: Uuid) -> VoterSet | None:
    """Return the initial voter set for the log, or None if the quorum is static or its voters are not known yet."""
    if request.quorum is not InitialQuorum.STANDALONE:
        return request.voters
    return VoterSet.of([local_voter(settings, directory_id, registered_endpoints(settings, controller_listeners(settings), {}))])


def _write_voters(directory: str, voters: VoterSet, *, filesystem: FileSystem, now_ms: int) -> None:
    log_directory = metadata_log.metadata_log_directory(directory)
    filesystem.make_directories(log_directory)
    quorum = QuorumHistory(kraft_version=1, voters=voters)
    batches = encode_snapshot([], epoch=0, last_contained_log_timestamp_ms=now_ms, now_ms=now_ms, quorum=quorum)
    write_snapshot(filesystem, log_directory, BOOTSTRAP_SNAPSHOT, batches)
