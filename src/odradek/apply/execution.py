"""Runs a plan, and then plans again to verify the result."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Final

from odradek.apply.changes import SHOWN_MAX, Batched, Change, Plan
from odradek.apply.cluster import Cluster, require_described
from odradek.apply.errors import ApplyError, PartlyApplied
from odradek.apply.folder import Folder
from odradek.apply.planning import make_plan
from odradek.apply.results import ApplyResult, PlanResult
from odradek.apply.run_lock import RunLock
from odradek.apply.subfolders import lock_subfolders
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ExplainedError, OdradekError
from odradek.client.errors import ConnectionLost, OperationTimedOut

# In ACLs, topics or new partitions. One batch must finish within the timeout, also on a slow disk.
BATCH_WEIGHT_MAX: Final = 250
_FIRST_PAUSE_S: Final = 0.05


def apply_folder(
    cluster: Cluster, folder: Folder, on_plan: Callable[[PlanResult], object] | None, confirm: Callable[[PlanResult], bool] | None
) -> ApplyResult:
    with closing(RunLock(cluster)) as lock:
        return _apply(cluster, folder, lock, on_plan, confirm)


def _apply(
    cluster: Cluster,
    folder: Folder,
    lock: RunLock,
    on_plan: Callable[[PlanResult], object] | None,
    confirm: Callable[[PlanResult], bool] | None,
) -> ApplyResult:
    # The plan that runs is made under the lock, but an unanswered prompt must not block other runs.
    if confirm is None:
        lock.acquire()
    plan = make_plan(cluster, folder)
    if plan.changes:
        plan.notes += lock.notes
    shown = plan.result()
    if on_plan is not None:
        on_plan(shown)
    if shown.matches:
        return ApplyResult(shown, tuple(_lock_subfolders(cluster, folder)), is_verified=True)

    losing = [str(change) for change in plan.changes if change.loses_records]
    if losing and not cluster.options.allow_data_loss:
        what = f"nothing was changed, because records would be lost: {', '.join(losing)}"
        raise ApplyError(what, help_line="add --allow-data-loss if that is intended")
    if confirm is not None and plan.changes:
        if not confirm(shown):
            raise ApplyError("nothing was changed")
        lock.acquire()
        plan = _planned_again(cluster, folder, plan)

    # This comes first, so that it also covers what an interrupted run has created.
    plan.notes += _lock_subfolders(cluster, folder)
    _execute(cluster, plan, folder, lock)
    plan.notes += lock.notes
    is_verifiable = not any(change.affects_caller for change in plan.changes)
    notes = plan.notes + (_verified(cluster, folder, has_changed=bool(plan.changes)).notes if is_verifiable else [])
    return ApplyResult(shown, tuple(note for note in dict.fromkeys(notes) if note not in shown.notes), is_verifiable)


def _lock_subfolders(cluster: Cluster, folder: Folder) -> list[str]:
    """A folder without prefixes cannot prune."""
    if not cluster.options.writes_lock_file or not any(folder.prefixes.values()):
        return []
    note = lock_subfolders(folder.path, folder.subfolders)
    return [] if note is None else [note]


def _planned_again(cluster: Cluster, folder: Folder, shown: Plan) -> Plan:
    current = make_plan(cluster, folder)
    if set(map(_essence, current.changes)) != set(map(_essence, shown.changes)):
        raise ApplyError("nothing was changed, because the cluster has changed since the plan", help_line="run the command again")
    return current


def _essence(change: Change) -> tuple[object, ...]:
    return str(change), *change.details, change.loses_records


def _execute(cluster: Cluster, plan: Plan, folder: Folder, lock: RunLock) -> None:
    unseen: set[str] = set()
    done = 0
    for batch in _batches(plan.changes):
        first = batch[0]
        cluster.progress.show(f"{done:,} of {len(plan.changes):,} changes are done: {first}")
        try:
            if first.kind != "topic":
                _wait_for_topics(cluster, folder, unseen)
            elif first.action != "delete":
                unseen.update(change.name for change in batch)
            lock.check()
            if not cluster.options.allow_data_loss:
                _require_empty(cluster, [change.deleted_topic for change in batch if change.deleted_topic is not None])
            failures = run_batch(batch)
        except (OdradekError, OSError) as error:
            raise _failure(first, error, done, len(plan.changes)) from error
        except KeyboardInterrupt as interrupt:
            interrupt.add_note(f"interrupted: {_what_remains(done, len(plan.changes))}")
            raise
        done += len(batch) - len(failures)
        for change, cause in failures:
            raise _failure(change, cause, done, len(plan.changes)) from cause


def _batches(changes: Sequence[Change]) -> Iterator[list[Change]]:
    """Group consecutive changes that can share a request. The order of the groups is that of the plan."""
    batch: list[Change] = []
    weight = 0
    for change in changes:
        added_weight = change.run.weight if isinstance(change.run, Batched) else 1
        if batch and not (_share_request(batch[0], change) and weight + added_weight <= BATCH_WEIGHT_MAX):
            yield batch
            batch, weight = [], 0
        batch.append(change)
        weight += added_weight
    if batch:
        yield batch


def _share_request(first: Change, second: Change) -> bool:
    if not isinstance(first.run, Batched) or not isinstance(second.run, Batched):
        return False
    # A server can execute a request in part, so a denial must not share one with the ACLs that it restricts.
    if first.acl is not None and second.acl is not None and first.acl.permission is not second.acl.permission:
        return False
    return first.run.send == second.run.send and first.affects_caller == second.affects_caller


def run_batch(batch: Sequence[Change]) -> list[tuple[Change, Exception]]:
    """Return the changes that the server rejected. It has made the others."""
    entries = [change.run for change in batch if isinstance(change.run, Batched)]
    if not entries:
        (change,) = batch
        change.run()
        return []
    errors = entries[0].send({entry.key: entry.value for entry in entries})
    return [(change, errors[entry.key]) for change, entry in zip(batch, entries, strict=True) if entry.key in errors]


def _failure(change: Change, cause: Exception, done: int, total: int) -> ApplyError:
    # A request that got no response may have been executed.
    is_unknown = isinstance(cause, OperationTimedOut | ConnectionLost)
    error_class = PartlyApplied if done or is_unknown else ApplyError
    why = cause.why if isinstance(cause, ExplainedError) else None
    return error_class(f"cannot {change}: {cause}", why=why, help_line=_what_remains(done, total))


def _what_remains(done: int, total: int) -> str:
    return f"{done:,} of {total:,} changes are done; the next run does the rest"


def _require_empty(cluster: Cluster, names: Sequence[str]) -> None:
    if not names:
        return
    topics = list(cluster.run(cluster.admin.describe_topics(names)).topics.values())
    for topic in topics:
        # An error hides the partitions. Only a query whose topic is already gone can still be dropped.
        if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            require_described(topic.name, topic.error_code)
    for name, count in cluster.record_counts(topics).items():
        if count:
            raise ApplyError(f"topic {name} has received records since the plan")


def _wait_for_topics(cluster: Cluster, folder: Folder, unseen: set[str]) -> None:
    """Brokers learn of new partitions after the controller has responded, and the services ask the brokers."""
    for _ in _attempts(cluster.timeout_s) if unseen else ():
        unseen -= {
            name for name, one in cluster.topics().items() if name in unseen and len(one.partitions) >= folder.topics[name].partitions
        }
        if not unseen:
            break
    if unseen:
        raise ApplyError(f"the brokers do not list topic {min(unseen)} yet")


def _verified(cluster: Cluster, folder: Folder, *, has_changed: bool) -> Plan:
    """Plan again until nothing is left, so that success means that the cluster matches."""
    cluster.options = replace(cluster.options, reset_passwords=False)
    left = ""
    help_line = "check whether a client or connector changes the same resources"
    for _ in _attempts(cluster.timeout_s):
        try:
            plan = make_plan(cluster, folder)
        except OdradekError as error:
            left = str(error)
            continue
        if plan.changes:
            left = "still to do: " + "; ".join(" ".join([str(change), *change.details]) for change in plan.changes[:SHOWN_MAX])
        elif plan.failures:
            left = "; ".join(plan.failures[:SHOWN_MAX])
            help_line = "fix the cause, and restart the connector or query"
        else:
            return plan
    if not has_changed:
        raise ApplyError("nothing was changed, and the cluster does not match the folder", why=left, help_line=help_line)
    raise PartlyApplied("all changes were made, but the cluster does not match the folder", why=left, help_line=help_line)


def _attempts(timeout_s: float) -> Iterator[None]:
    waited_s = 0.0
    yield
    while waited_s < timeout_s:
        time.sleep(pause_s := min(waited_s + _FIRST_PAUSE_S, timeout_s - waited_s))
        waited_s += pause_s
        yield
