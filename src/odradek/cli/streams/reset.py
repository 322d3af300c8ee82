"""`odradek streams reset`: makes a stopped application start from scratch (`kafka-streams-application-reset`).

It rewinds the input offsets, deletes the internal topics, and deletes the local state on this machine. Output topics are not changed. The
offsets go first, because the coordinator rejects that commit if an instance has joined meanwhile. An interrupted reset can be repeated.
"""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.path_checks import is_directory
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.common.program import add_program_arguments, is_program
from odradek.cli.group.arguments import refused_for_members
from odradek.cli.output.table import TABLE, Row, lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.streams.missing_input import StateInputs, add_missing_input_argument, require_accepted, state_inputs
from odradek.cli.streams.program import application_clients, load_application
from odradek.cli.streams.reset_offsets import Inputs, joined_inputs, plan_rewind
from odradek.cli.streams.reset_plan import Evidence, looks_internal, plan_topics
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_groups
from odradek.client.admin.core.group_description import STREAMS
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.errors import BrokerError
from odradek.services.core.offset_values import is_position_topic, position_topic_name
from odradek.toolkit.selection.position import BEGINNING

if TYPE_CHECKING:
    from odradek.streams.edits.verdicts import Comparison
    from odradek.streams.runtime.clients import Clients
    from odradek.streams.runtime.state.state_directory import LockedDirectory
    from odradek.streams.topology.topology import Topology

PLAN_COLUMNS: Final = ("action", "name", "partition", "offset")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Application:
    """Without a program, only the id is known."""

    id: str
    internal_topics: frozenset[str] | None = None
    inputs: frozenset[str] = frozenset()
    tables: frozenset[str] = frozenset()
    patterns: tuple[re.Pattern[str], ...] = ()
    other_topics: frozenset[str] = frozenset()
    directory: Path | None = None
    program: tuple[Topology, Clients] | None = None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_program_arguments(parser, "FILE.py, MODULE:NAME, or an application id")
    parser.add_argument(
        "--to", type=offset_argument, default=BEGINNING, metavar="WHERE", help="for streams: beginning (default), end, an offset or a time"
    )
    for name, text in (("input", "rewind only these streams"), ("internal", "delete this ambiguous topic"), ("keep", "do not delete it")):
        parser.add_argument(f"--{name}-topic", action="append", default=[], metavar="TOPIC", help=f"{text}; can be repeated")
    add_missing_input_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if options.to.count_from_end:
        raise CommandFailed("--to cannot count from the end; use an offset or a time", code=ExitCode.WRONG_USAGE)
    if not is_program(options.application) and (options.set or options.config):
        raise CommandFailed("--set and --config need a program, not an application id", code=ExitCode.WRONG_USAGE)
    print_zone_notes(options.to)
    app = _from_program(options) if is_program(options.application) else _Application(id=options.application)

    async def effect(admin: AdminClient) -> Report:
        await check_inactive(admin, app.id)
        with ExitStack() as locks:
            return await _reset(admin, options, app, locked_state(app.directory, locks))

    return change(options, effect)


def _from_program(options: argparse.Namespace) -> _Application:
    """This also points `options` at the program's cluster."""
    app = load_application(options)
    from odradek.streams.runtime.group.topology_topics import subtopology_topics
    from odradek.streams.runtime.state.state_directory import application_directory
    from odradek.streams.settings import DEAD_LETTER_TOPIC

    clients, topology = application_clients(app, options), app.topology()
    settings = clients.settings
    parts = subtopology_topics(topology, settings)
    internal = frozenset(name for part in parts for name in (*part.changelogs, *part.repartition_sources))
    internal |= {position_topic_name(app.application_id)}
    named = frozenset(name for part in topology.sub_topologies() for name in (*part.source_topics, *part.sink_topics))
    return _Application(
        id=app.application_id,
        internal_topics=internal,
        inputs=frozenset(name for part in parts for name in part.source_topics),
        tables=frozenset(topology.table_topics()),
        patterns=tuple(pattern for part in parts for pattern in part.source_patterns),
        other_topics=(named - internal) | {settings[DEAD_LETTER_TOPIC] or ""},
        directory=application_directory(settings),
        program=(topology, clients),
    )


async def check_inactive(admin: AdminClient, group_id: str, action: str = "reset") -> str | None:
    """Return the type of the group, if it exists."""
    described = await describe_groups(admin, [group_id])
    error = described.refused.get(group_id)
    if error is not None and not (isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND):
        raise failed(f"cannot check whether {group_id} is running", error)
    if error is None and described.done[group_id].has_members:
        active = BrokerError(ErrorCode.NON_EMPTY_GROUP, "it is still running")
        raise await refused_for_members(admin, f"cannot {action} {group_id}", active, described.done[group_id])
    return None if error is not None else described.done[group_id].type


def locked_state(directory: Path | None, locks: ExitStack, action: str = "reset") -> list[LockedDirectory]:
    if directory is None:
        return []
    from odradek.streams.runtime.state.state_directory import try_lock

    found = []
    for path in sorted(directory.glob("instance-*")):
        if not re.fullmatch(r"instance-[0-9]+", path.name) or path.is_symlink() or not is_directory(path):
            continue
        if (locked := try_lock(path)) is None:
            raise CommandFailed(f"cannot {action} {directory.name}: a running instance uses {path}", help_line="stop it first")
        locks.callback(locked.release)
        found.append(locked)
    return found


async def _reset(admin: AdminClient, options: argparse.Namespace, app: _Application, state: list[LockedDirectory]) -> Report:
    counts = {name: len(topic.partitions) for name, topic in (await admin.describe_topics(None)).topics.items()}
    committed = (await admin.committed_offsets([app.id])).all()[app.id]
    sources = _inputs(app, counts, {one.topic for one in committed})
    comparison = await _compare(admin, app)
    topics = plan_topics(
        Evidence(
            application_id=app.id,
            topics=counts,
            group_ids=[group.group_id for group in await admin.list_groups()],
            used=_used_topics(app, comparison),
            confirmed=options.internal_topic,
            kept={*options.keep_topic, *options.input_topic, *sources, *app.other_topics},
        )
    )
    if unknown := [name for name in (*options.input_topic, *options.keep_topic) if name not in counts]:
        raise CommandFailed(f"the topic {unknown[0]} does not exist")
    input_counts = {name: counts[name] for name in (*sources, *options.input_topic)}
    if comparison is None:
        inputs = await _inputs_by_id(admin, app, input_counts, topics.deleted, committed.values())
    else:
        inputs = Inputs(
            partition_counts=input_counts, tables=app.tables & sources, joined=joined_inputs(comparison), of_state=state_inputs(comparison)
        )
    rewind = await plan_rewind(admin, options, app.id, inputs)
    require_accepted(rewind.missing_input, options, f"reset {app.id}", "keep the state")
    offsets = rewind.offsets
    rows = plan_rows(offsets, topics.deleted, state)
    if not rows:
        raise CommandFailed(f"the application {app.id} has no offsets, internal topics or local state")
    report = Report(lines_of(options.output, PLAN_COLUMNS, rows), notes=[f"kept {name}: {why}" for name, why in topics.kept.items()])
    report.notes += [*rewind.notes, *(f"warning: {reason}" for reason in rewind.missing_input)]
    if options.dry_run:
        report.notes.append("dry run: nothing was changed")
        return report
    if not options.yes:
        print("\n".join([*lines_of(TABLE, PLAN_COLUMNS, rows), *report.notes]), file=sys.stderr)
    if not is_wanted(options, f"Reset {app.id} on {options.bootstrap}? Its state cannot be recovered."):
        return not_wanted()
    # The prompt may have waited for a long time.
    if await check_inactive(admin, app.id) == STREAMS:
        report.notes.append(f"a streams group keeps its topology; if that has changed, also run `odradek group delete {app.id}`")
    deletes_state = not all(map(is_position_topic, topics.deleted))
    if deletes_state and not options.keep_topic and (others := sources.difference(one.topic for one in offsets)):
        # The other inputs keep their offsets but not their metadata, whose stream times would make the rewound records late.
        current = (await admin.committed_offsets([app.id])).all()[app.id]
        offsets |= {one: found.offset for one, found in current.items() if one.topic in others and found.metadata}
    errors = await admin.commit_offsets(app.id, offsets) if offsets else {}
    failures = [failed(f"cannot rewind {one}", error, "repeat the reset") for one, error in errors.items() if error is not None]
    if failures:
        return Report(failures=failures, done_count=len(errors) - len(failures))
    if topics.deleted and (undeleted := (await admin.delete_topics(topics.deleted)).refused):
        help_line = "repeat the reset before you start the application"
        return Report(failures=[failed(f"cannot delete {name}", error, help_line) for name, error in undeleted.items()], done_count=1)
    for directory in state:
        directory.clear()
    report.notes.append(f"also delete the application's directory in state.dir on every {'other ' if app.directory else ''}machine")
    return report


async def _compare(admin: AdminClient, app: _Application) -> Comparison | None:
    if app.program is None:
        return None
    from odradek.streams.runtime.checks.deployment_check import DeploymentCheck

    topology, clients = app.program
    return await DeploymentCheck(topology, clients, admin).compare_stores()


def _used_topics(app: _Application, comparison: Comparison | None) -> frozenset[str] | None:
    """An unnamed store can be deployed under another name than the program generates."""
    if app.program is None or app.internal_topics is None or comparison is None:
        return None
    from odradek.streams.runtime.group.topology_topics import subtopology_topics

    parts = subtopology_topics(comparison.topology, app.program[1].settings)
    return app.internal_topics.union(*([*part.changelogs, *part.repartition_sources] for part in parts))


async def _inputs_by_id(
    admin: AdminClient, app: _Application, counts: Mapping[str, int], deleted: Collection[str], committed: Iterable[Committed]
) -> Inputs:
    """If the application has state, every input may have contributed to it."""
    from odradek.services.core.offset_values import value_name
    from odradek.streams.edits.deployed import LOST_INPUT
    from odradek.streams.edits.manifest import REPARTITION, read_manifests
    from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
    from odradek.streams.runtime.positions.position_reader import recreated_inputs

    values = {name: value for found in committed for name, value in decode_offset_metadata(found.metadata or "")[1].items()}
    # A store without a changelog appears only in the offset metadata.
    has_store = any(recorded.manifest.kind != REPARTITION for recorded in read_manifests(values).values())
    if not has_store and not any(name.endswith("-changelog") for name in deleted):
        return Inputs(partition_counts=counts, tables=None, of_state=StateInputs(topics=()))
    lost = await recreated_inputs(admin, app.id) | {name for name in counts if value_name(LOST_INPUT, name) in values}
    return Inputs(partition_counts=counts, tables=None, of_state=StateInputs(topics=counts, lost=lost))


def plan_rows(offsets: Mapping[TopicPartition, int], deleted: Collection[str], state: list[LockedDirectory]) -> list[Row]:
    rows: list[Row] = []
    rows += [{"action": "rewind", "name": one.topic, "partition": one.partition, "offset": offset} for one, offset in offsets.items()]
    rows += [{"action": "delete topic", "name": name, "partition": None, "offset": None} for name in deleted]
    rows += [{"action": "delete local state", "name": str(one.path), "partition": None, "offset": None} for one in state]
    return rows


def _inputs(app: _Application, existing: Collection[str], committed: Collection[str]) -> set[str]:
    if app.internal_topics is None:
        # An application commits no offsets for its own changelogs, so such a topic is an input whatever its prefix.
        return {name for name in committed if name in existing and (name.endswith("-changelog") or not looks_internal(app.id, name))}
    matching = {name for name in existing if not name.startswith("__") and any(pattern.fullmatch(name) for pattern in app.patterns)}
    matching = {name for name in matching if not is_position_topic(name)}
    return (matching | app.inputs.intersection(existing)) - app.internal_topics
