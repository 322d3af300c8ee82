"""`odradek tier check`: compares the remote store with the remote log metadata, to find missing segments and orphaned objects.

The store is listed before the metadata is read, so the metadata covers every listed upload. An object that is not in the listing may have
been uploaded in between or be listed late, so it is looked up by name before it counts as missing. Only objects of topics in this cluster's
metadata are ever removed, because the rest of the bucket may belong to another cluster. `orphans` decides which are safe to remove.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from odradek.base.errors import SettingError
from odradek.base.units import bytes_text
from odradek.buckets.bucket import Bucket, StoredObject
from odradek.buckets.bucket_store import BucketStore
from odradek.buckets.object_names import CLAIMS_FOLDER, LOG, object_name, owner_of
from odradek.buckets.opening import open_store
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, is_wanted, not_wanted, on_cluster
from odradek.cli.node.properties import read_properties_file
from odradek.cli.output.table import JSON, Row, lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.tier.metadata import RemoteLogs, read_remote_logs
from odradek.cli.tier.orphans import split_orphans
from odradek.cli.tier.ownership import Ownership, read_ownership
from odradek.client.admin.admin_client import AdminClient
from odradek.config.broker.own_settings import OWN_SETTINGS, REMOTE_STORE_URL
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.remote_store import store_address
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState
from odradek.storage.tiered.store import IndexType, NotInStore, StoreError

# The most segments whose missing objects are looked up by name. If more are missing, the store is empty or the wrong one.
ASKED_MAX: Final = 1_000
_COLUMNS: Final = ("problem", "object", "size")


class Lost(NamedTuple):
    """A segment whose log object is missing or incomplete, or whose indexes are missing."""

    segment: RemoteSegment
    names: Sequence[str]


class Findings(NamedTuple):
    """The discrepancies: lost segments, orphaned objects, and objects that may belong to another cluster."""

    missing: Sequence[Lost]
    orphans: Sequence[StoredObject]
    foreign: Sequence[StoredObject]
    # Unknown objects that are not safe to remove.
    unlisted: Sequence[StoredObject] = ()
    unproven: Sequence[StoredObject] = ()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("-c", "--config", type=Path, metavar="FILE", help="a broker's server.properties that configures the store")
    which.add_argument("--store", metavar="URL", help="the store URL, as in odradek.remote.store.url")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a store option, such as rsm.config.endpoint")
    parser.add_argument("--remove", action="store_true", help="remove orphaned objects")
    parser.add_argument("--unshared", action="store_true", help="no other cluster uses this store, so unproven objects are orphans")
    parser.add_argument("--claim", action="store_true", help="let the brokers delete the segments from before a restore or a fork")
    parser.add_argument("--yes", action="store_true", help="skip the confirmation")
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    store = _store(options)

    async def check(admin: AdminClient) -> int:
        try:
            objects = list(store.bucket.objects())
            remote = await read_remote_logs(admin, options.timeout / 1_000)
            found = compare(objects, remote)
            ownership = await read_ownership(admin)
            unknown = await split_orphans(admin, remote, ownership, found.orphans, options.timeout / 1_000, is_unshared=options.unshared)
            found = Findings(still_missing(store.bucket, found.missing), unknown.orphans, found.foreign, unknown.unlisted, unknown.unproven)
            report = _report(options, found, ownership, len(objects))
            if not options.claim:
                report.notes += ownership.inherited_notes(remote)
            elif not _claim(options, store, found, ownership, report):
                return not_wanted().show()
            if options.remove and not _remove(options, store, found.orphans, report):
                return not_wanted().show()
            return report.show()
        except StoreError as error:
            raise CommandFailed(str(error)) from error

    return on_cluster(options, check)


def compare(objects: Sequence[StoredObject], remote: RemoteLogs) -> Findings:
    """Compare the store's objects with the remote log metadata."""
    segments = remote.segments()
    topic_ids = {topic_id for topic_id, _ in remote.logs}
    sizes = {found.name: found.size for found in objects}
    copied = [segment for segment in segments.values() if segment.state is SegmentState.COPY_FINISHED]
    missing = [Lost(segment, names) for segment in copied if (names := _missing_names(segment, sizes))]
    orphans, foreign = [], []
    for found in objects:
        if found.name.startswith(CLAIMS_FOLDER):
            continue
        owner = owner_of(found.name)
        if owner is None or owner.topic_id not in topic_ids:
            foreign.append(found)
        elif owner.segment_id not in segments:
            orphans.append(found)
    return Findings(missing, orphans, foreign)


def still_missing(bucket: Bucket, missing: Sequence[Lost]) -> list[Lost]:
    """Return the objects that are still missing after a lookup by name."""
    asked = []
    for segment, names in missing[:ASKED_MAX]:
        sizes = {}
        for name in names:
            with suppress(NotInStore):
                sizes[name] = bucket.size(name)
        if left := _missing_names(segment, sizes, among=names):
            asked.append(Lost(segment, left))
    return [*asked, *missing[ASKED_MAX:]]


def _missing_names(segment: RemoteSegment, sizes: Mapping[str, int], among: Sequence[str] | None = None) -> list[str]:
    """Return the objects of a copied segment that are not in `sizes`, and its log object if that has the wrong size."""
    log_name = object_name(segment, LOG)
    if among is None:
        indexes = [index for index in IndexType if index is not IndexType.TRANSACTION or not segment.is_transaction_index_empty]
        among = [log_name, *(object_name(segment, index.value) for index in indexes)]
    return [name for name in among if name not in sizes or (name == log_name and sizes[name] != segment.size)]


def _report(options: argparse.Namespace, found: Findings, ownership: Ownership, objects_count: int) -> Report:
    rows: list[Row] = [
        # The metadata does not record index sizes.
        {"problem": "missing", "object": name, "size": lost.segment.size if name.endswith(f".{LOG}") else None}
        for lost in found.missing
        for name in lost.names
    ]
    rows += [{"problem": "orphan", "object": orphan.name, "size": orphan.size} for orphan in found.orphans]
    rows += [{"problem": "unlisted", "object": one.name, "size": one.size} for one in found.unlisted]
    rows += [{"problem": "unproven", "object": stored.name, "size": stored.size} for stored in found.unproven]
    report = Report(lines_of(options.output, _COLUMNS, rows) if rows or options.output == JSON else [])
    if not rows:
        report.notes.append(f"the store matches the remote log metadata: {objects_count} objects")
    if found.foreign:
        report.notes.append(f"{len(found.foreign)} objects do not belong to this cluster and are ignored, such as {found.foreign[0].name}")
    if found.unproven:
        report.notes.append(_unproven_note(len(found.unproven), ownership))
    if found.missing:
        what = f"the store lacks {len(found.missing)} segments that the remote log metadata lists: their records cannot be read"
        report.failures.append(CommandFailed(what, code=ExitCode.REFUSED))
    if found.unlisted:
        what = f"{len(found.unlisted)} objects may be the only copy of their records and are kept: the remote log metadata is incomplete"
        advice = (
            "restore __remote_log_metadata, or discard the records with DeleteRecords; "
            "if no other cluster uses this store, remove the objects of a deleted topic by hand"
        )
        report.failures.append(CommandFailed(what, help_line=advice, code=ExitCode.REFUSED))
    return report


def _unproven_note(count: int, ownership: Ownership) -> str:
    what = f"{count} objects are kept, because nothing proves that this cluster uploaded them"
    if ownership.peers:
        return (
            f"{what}: they may belong to the cluster {', '.join(sorted(ownership.peers))}. If no other cluster uses this store, "
            "--remove --unshared removes them once the log start offset of their partition has passed them all"
        )
    return f"{what}: if no standby, fork or restored copy uses this store, remove them with --remove --unshared"


def _claim(options: argparse.Namespace, store: BucketStore, found: Findings, ownership: Ownership, report: Report) -> bool:
    """Return False if the user declines."""
    if not ownership.generation:
        report.notes.append("there is nothing to claim: this cluster was never restored or forked")
        return True
    question = "The original cluster loses records if it still uses this store."
    if unknown_count := len(found.unproven) + len(found.unlisted):
        question += f" The store has {unknown_count} objects of the same topics that this cluster does not list."
    if not is_wanted(options, f"{question} Claim the segments from before the restore or the fork?"):
        return False
    store.write_claim(ownership.cluster_id, ownership.generation)
    report.notes.append(
        f"cluster {ownership.cluster_id} has claimed its inherited segments in this store, and deletes them when they expire"
    )
    return True


def _remove(options: argparse.Namespace, store: BucketStore, orphans: Sequence[StoredObject], report: Report) -> bool:
    """Return False if the user declines."""
    if not orphans:
        return True
    size = bytes_text(sum(orphan.size for orphan in orphans))
    if not is_wanted(options, f"remove {len(orphans)} objects of {size}?"):
        return False
    store.bucket.delete([orphan.name for orphan in orphans])
    report.notes.append(f"removed {len(orphans)} objects of {size}")
    return True


def _store(options: argparse.Namespace) -> BucketStore:
    given: Mapping[str, str] = {REMOTE_STORE_URL.name: options.store} if options.store else read_properties_file(options.config).properties
    given = {**given, **parse_assignments(options.set, option="--set"), REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name: "true"}
    try:
        address = store_address(Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, given))
        assert address is not None
        return open_store(address, RealFileSystem())
    except (SettingError, StoreError) as error:
        raise CommandFailed(str(error), code=ExitCode.WRONG_USAGE) from error
