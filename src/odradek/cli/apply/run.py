"""`odradek apply`: shows the plan for a folder and, once it is confirmed, runs it.

Exit codes: 0 if the cluster matches, 1 for drift with `--check` or a rejected plan, 2 for an invalid folder, and 3 if only some changes
were made.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.cli.apply.cluster import Cluster, add_connection_arguments, open_cluster
from odradek.cli.apply.folder import Folder, read_folder
from odradek.cli.apply.json_schema import folder_schema
from odradek.cli.apply.plan import Change, Plan
from odradek.cli.apply.planning import make_plan
from odradek.cli.apply.topic_costs import record_count
from odradek.cli.cluster.replica_moves import byte_rate
from odradek.cli.common.assignments import add_variable_arguments, parse_assignments
from odradek.cli.common.chosen_cluster import failure_of
from odradek.cli.common.cluster_command import add_change_arguments, is_wanted
from odradek.cli.common.partition_arguments import refuse_undescribed
from odradek.cli.output.report import Report
from odradek.cli.output.table import JSON, json_lines
from odradek.cli.problems import CommandFailed, ExitCode

_SIGNS: Final = {"create": "+", "update": "~", "delete": "-"}
_JSON_KEYS: Final = ("action", "kind", "name", "details", "costs", "loses_records")
_FIRST_PAUSE_S: Final = 0.05


def add_arguments(parser: argparse.ArgumentParser) -> None:
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("folder", type=Path, nargs="?", metavar="DIR", help="the definitions (docs/apply.md)")
    source.add_argument("--json-schema", action="store_true", help="print the JSON Schema of the YAML files, for editors")
    add_variable_arguments(parser)
    parser.add_argument("--check", action="store_true", help="change nothing, and exit with 1 if the cluster differs")
    parser.add_argument("--prune", action="store_true", help="delete what the folder lacks, within its prefixes")
    parser.add_argument("--allow-data-loss", action="store_true", help="allow changes that delete records")
    parser.add_argument("--allow-no-authorizer", action="store_true", help="skip the ACLs and owners if the cluster cannot enforce them")
    parser.add_argument("--reset-passwords", action="store_true", help="set the users' passwords without comparing them")
    parser.add_argument("--throttle", type=byte_rate, metavar="RATE", help="limit the copying of new replicas, such as 50MB")
    parser.set_defaults(concurrency=None)
    add_change_arguments(parser)
    add_connection_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if options.json_schema:
        return Report([json.dumps(folder_schema(), indent=2)]).show()
    folder = read_folder(options.folder, parse_assignments(options.var, option="--var"), options.var_file)
    with open_cluster(options) as cluster:
        plan = make_plan(cluster, folder)
        _report(plan, options.output).show()
        if options.check or options.dry_run or not plan.changes:
            return ExitCode.REFUSED if options.check and plan.changes else ExitCode.DONE
        if not options.allow_data_loss and (losing := [str(one) for one in plan.changes if one.loses_records]):
            what = f"nothing was changed, because records would be lost: {', '.join(losing)}"
            raise CommandFailed(what, help_line="add --allow-data-loss if that is intended")
        _execute(cluster, plan if options.yes else _confirmed(cluster, folder, plan), folder)
        if any(one.affects_caller for one in plan.changes):
            return Report(notes=["all changes were made, but not verified, because they affect your own access; run --check"]).show()
        notes = _verified(cluster, folder).notes
    return Report(notes=[*(f"note: {one}" for one in notes if one not in plan.notes), "the cluster matches the folder"]).show()


def _report(plan: Plan, output: str) -> Report:
    notes = [f"note: {one}" for one in plan.notes]
    if output == JSON:
        return Report(json_lines([{key: getattr(change, key) for key in _JSON_KEYS} for change in plan.changes]), notes=notes)
    lines = []
    for change in plan.changes:
        lines.append(f"{_SIGNS[change.action]} {change.kind} {change.name}")
        lines += [f"    {one}" for one in change.details]
        lines += [f"    {'DATA LOSS' if change.loses_records else 'cost'}: {one}" for one in change.costs]
    counts = Counter({str(change): change.action for change in plan.changes}.values())
    summary = ", ".join(f"{count:,} to {action}" for action, count in counts.items()) or "no changes"
    # A name from the cluster must not be able to hide or forge a line of the plan.
    return Report([*(line if line.isprintable() else repr(line)[1:-1] for line in lines), summary], notes=notes)


def _confirmed(cluster: Cluster, folder: Folder, shown: Plan) -> Plan:
    if not sys.stdin.isatty():
        raise CommandFailed(
            "nothing was changed, because there is no terminal to confirm", help_line="add --yes", code=ExitCode.WRONG_USAGE
        )
    if not is_wanted(cluster.options, "Apply this plan?"):
        raise CommandFailed("nothing was changed")
    current = make_plan(cluster, folder)
    if set(map(_essence, current.changes)) != set(map(_essence, shown.changes)):
        raise CommandFailed("nothing was changed, because the cluster has changed since the plan", help_line="run the command again")
    return current


def _essence(change: Change) -> tuple[object, ...]:
    return str(change), *change.details, change.loses_records


def _execute(cluster: Cluster, plan: Plan, folder: Folder) -> None:
    unseen: set[str] = set()
    for done, change in enumerate(plan.changes):
        progress = f"{done:,} of {len(plan.changes):,} changes are done"
        cluster.progress.show(f"{progress}: {change}")
        try:
            if change.kind != "topic":
                _wait_for_topics(cluster, folder, unseen)
            elif change.action != "delete":
                unseen.add(change.name)
            if change.deleted_topic is not None and not cluster.options.allow_data_loss:
                _require_empty(cluster, change.deleted_topic)
            change.run()
        except (CommandFailed, OdradekError, OSError) as error:
            cause, code = failure_of(error), ExitCode.PARTLY_DONE if done else ExitCode.REFUSED
            raise CommandFailed(
                f"cannot {change}: {cause.what}", why=cause.why, help_line=f"{progress}; the next run does the rest", code=code
            ) from error
        except KeyboardInterrupt:
            cluster.progress.clear()
            print(f"interrupted: {progress}; the next run does the rest", file=sys.stderr)
            raise


def _require_empty(cluster: Cluster, topic: str) -> None:
    found = cluster.run(cluster.admin.describe_topics([topic])).topics[topic]
    # An error hides the partitions. Only a query whose topic is already gone can still be dropped.
    if found.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        refuse_undescribed(topic, found.error_code)
    if record_count(cluster, found):
        raise CommandFailed(f"topic {topic} has received records since the plan")


def _wait_for_topics(cluster: Cluster, folder: Folder, unseen: set[str]) -> None:
    """Brokers learn of new partitions after the controller has responded, and the services ask the brokers."""
    for _ in _attempts(cluster.timeout_s) if unseen else ():
        unseen -= {
            name for name, one in cluster.topics().items() if name in unseen and len(one.partitions) >= folder.topics[name].partitions
        }
        if not unseen:
            break
    if unseen:
        raise CommandFailed(f"the brokers do not list topic {min(unseen)} yet")


def _verified(cluster: Cluster, folder: Folder) -> Plan:
    """Plan again until nothing is left, so that success means that the cluster matches."""
    cluster.options.reset_passwords = False
    left = ""
    for _ in _attempts(cluster.timeout_s):
        try:
            plan = make_plan(cluster, folder)
        except (CommandFailed, OdradekError) as error:
            left = str(error)
            continue
        if not plan.changes:
            return plan
        left = "still to do: " + "; ".join(" ".join([str(one), *one.details]) for one in plan.changes)
    raise CommandFailed(
        "all changes were made, but the cluster does not match the folder",
        why=left,
        help_line="check whether a client or connector changes the same resources",
        code=ExitCode.PARTLY_DONE,
    )


def _attempts(timeout_s: float) -> Iterator[None]:
    waited_s = 0.0
    yield
    while waited_s < timeout_s:
        time.sleep(pause_s := min(waited_s + _FIRST_PAUSE_S, timeout_s - waited_s))
        waited_s += pause_s
        yield
