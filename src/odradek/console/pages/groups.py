"""Classic, consumer, share and streams groups: their members, lag and rebalances, and resetting and deleting them.

A group id can be any text, so it is a query parameter and not part of the path.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, Final

from starlette.responses import Response

from odradek.client import TopicPartition
from odradek.client.admin import any_type
from odradek.client.admin.core.group_description import SHARE, GroupDescription
from odradek.client.admin.core.group_lag import total_lag
from odradek.client.admin.core.offset_plan import ResetTarget, ShiftBy, ToEarliest, ToLatest, ToOffset, ToTimestamp
from odradek.console.cluster.rebalances import partitions_text, rebalance_waits
from odradek.console.cluster.usage import protected_failure, usage_of
from odradek.console.errors import Failure, failure_of
from odradek.console.http.effects import Effect, require_unchanged
from odradek.console.http.fields import INT64_MAX, Fields
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.view.charts import line_chart
from odradek.console.view.formats import counted, iso_time
from odradek.health.sample import GroupSample
from odradek.security.acl import ResourceKind
from odradek.services.core.own_groups import bookkeeper_of

routes: Final = Routes()

TYPES: Final = ("Classic", "Consumer", "Share", "Streams")
TARGETS: Final = {"earliest": "Earliest", "latest": "Latest", "time": "A time", "offset": "An offset", "shift": "Shift by"}
PARTITIONS_PER_PAGE: Final = 100
PREVIEW_ROWS_MAX: Final = 200
_ORDERS: Final[Mapping[str, Callable[[GroupSample], Any]]] = {
    "name": lambda group: group.listing.group_id,
    "members": lambda group: -(group.members or 0),
    "lag": lambda group: -(group.lag or 0),
}


@routes.get("/groups")
async def group_list(page: Page) -> Response:
    sample = await page.access.monitor.recent()
    # If the sample has no groups because the request failed, this reports why.
    groups = list(sample.groups.values()) or [GroupSample(one, None, {}, 0) for one in await page.admin.list_groups()]
    wanted, kind = page.query.text("q").lower(), page.query.text("type").lower()
    matching = [one for one in groups if wanted in one.listing.group_id.lower() and kind in ("", one.listing.type.lower())]
    return page.render(
        "groups/list.html", groups=page.sliced(sorted(matching, key=_ORDERS[page.query.choice("sort", _ORDERS)])), types=TYPES
    )


async def _described(page: Page) -> GroupDescription:
    return (await any_type.describe_groups(page.admin, [page.query.required("id")])).single()


@routes.get("/group")
async def group_page(page: Page) -> Response:
    group = await _described(page)
    bookkeeper = None if group.has_members else bookkeeper_of(group.group_id)
    lags = [] if bookkeeper else (await any_type.group_lags(page.admin, [group]))[group.group_id]
    sample = await page.access.monitor.recent()
    queues = await page.access.dead_letters.queues(page.admin, sample)
    history = page.access.monitor.history.series(lambda one: one.lag_by_group.get(group.group_id, 0))
    return page.render(
        "groups/group.html",
        group=group,
        lags=page.sliced(lags, PARTITIONS_PER_PAGE),
        total=total_lag(one.lag for one in lags),
        omitted=(await any_type.omitted_partitions(page.admin, {group.group_id: lags}))[group.group_id],
        topics=sorted({one.partition.topic for one in lags}),
        dead_letters=[queue for queue in queues if queue.group_id == group.group_id and queue.waiting],
        waits=rebalance_waits(group),
        chart=line_chart({"Lag": history}),
        bookkeeper=bookkeeper,
        targets=TARGETS,
        partitions_text=partitions_text,
    )


def _target(form: Fields) -> tuple[ResetTarget, list[str]]:
    """The target of a reset, and its command line option."""
    match form.choice("target", TARGETS):
        case "earliest":
            return ToEarliest(), ["--to-earliest"]
        case "latest":
            return ToLatest(), ["--to-latest"]
        case "time":
            return ToTimestamp(time_ms := form.time_ms("time")), ["--to-datetime", iso_time(time_ms)]
        case "offset":
            return ToOffset(offset := form.required_integer("offset", 0, INT64_MAX)), option("--to-offset", offset)
        case _:
            return ShiftBy(count := form.required_integer("shift", -INT64_MAX, INT64_MAX)), option("--shift-by", count)


def _reset_command(page: Page) -> str:
    topic, index = page.form.text("topic"), page.form.integer("partition")
    scope = ["--topic", topic if index is None else f"{topic}:{index}"] if topic else ["--all-topics"]
    return page.command("group", "reset-offsets", *option("--group", page.query.required("id")), *scope, *_target(page.form)[1])


@routes.post("/group/reset/preview")
async def preview_reset(page: Page) -> Response:
    group, (target, _) = await _described(page), _target(page.form)
    if group.type == SHARE:
        # The same partitions as `odradek group reset-offsets` selects.
        starts = await any_type.share_starts(
            page.admin, [group.group_id], include_unstarted=not isinstance(target, ShiftBy), require_all=True
        )
        committed = starts[group.group_id]
    else:
        committed = (await page.admin.committed_offsets([group.group_id])).single()
    topic, index = page.form.text("topic"), page.form.integer("partition")
    if index is not None and not topic:
        raise Failure("A partition needs a topic")
    cluster = await page.admin.describe_topics([topic] if topic else {one.topic for one in committed})
    candidates = [TopicPartition(topic, one) for one in cluster.topics[topic].partitions] if topic else committed
    partitions = sorted(one for one in candidates if cluster.partition(one) is not None and index in (None, one.partition))
    if not partitions:
        raise Failure("There is nothing to reset", "No such partition exists, or the group has no committed offsets.")
    plan = await page.admin.plan_offsets(target, partitions, committed)
    current = {partition: one.offset for partition, one in committed.items() if one.offset >= 0}
    return page.render(
        "groups/reset_preview.html",
        group=group,
        rows=[(one, current.get(one), plan.offsets[one]) for one in partitions[:PREVIEW_ROWS_MAX]],
        plan=plan,
        positions=_version_of(committed),
        previewed=json.dumps(_reset_command(page)),
        planned=json.dumps([[*partition, offset] for partition, offset in plan.offsets.items()]),
    )


@routes.action("/group/reset")
def reset(page: Page) -> Change:
    """Commits the offsets that the preview showed, even if the end offsets have moved since."""
    group_id, command = page.query.required("id"), _reset_command(page)

    async def run() -> str:
        try:
            offsets = {TopicPartition(str(name), int(one)): int(offset) for name, one, offset in json.loads(page.form.text("planned"))}
        except ValueError, TypeError, OverflowError:
            raise Failure("Preview the reset first") from None
        # The user can edit the form while the preview is loading. JSON protects line breaks in a group id from the browser.
        if page.form.exact("previewed") != json.dumps(command):
            raise Failure("Preview the reset again", "The form has changed since the preview.")
        await _check_changeable(page, command, "that state matches the present offsets")
        group = await _described(page)
        if group.has_members:
            raise Failure(f"The group has {counted(len(group.members), 'member')}", "Stop them first, or they would overwrite the offsets.")
        require_unchanged(page.form, await _positions(page, group), "The group")
        commit = page.admin.share_groups.set_starts if group.type == SHARE else page.admin.commit_offsets
        errors = [error for error in (await commit(group_id, offsets)).values() if error is not None]
        if errors:
            raise Failure(f"{len(errors)} of {len(offsets)} partitions were not reset", str(errors[0]), status=failure_of(errors[0]).status)
        return f"Reset {counted(len(offsets), 'partition')} of {group_id}."

    return Change(command=command, audit=("RESET_OFFSETS", "GROUP", group_id), run=run, confirm=group_id)


@routes.action("/group/delete")
def delete(page: Page) -> Change:
    group_id = page.query.required("id")

    command = page.command("group", "delete", group_id)

    async def plan() -> Effect:
        users = await _check_changeable(page, command, "that would be lost")
        group = await _described(page)
        if group.has_members:
            raise Failure(f"The group has {counted(len(group.members), 'member')}", "Stop them first.", status=409)
        lags = (await any_type.group_lags(page.admin, [group]))[group_id]
        offsets = {str(lag.partition): lag.committed.offset for lag in lags if lag.committed}
        return Effect(
            title=f"This deletes the offsets of {group_id} in {counted(len(offsets), 'partition')} permanently",
            lines=[
                *(f"It has the position of {user}, which can then repeat or skip records." for user in users),
                "A consumer that joins it later reads these partitions again or skips to their end, depending on its settings.",
            ],
            rows=[f"{partition} at offset {offset:,}" for partition, offset in offsets.items()],
            verb="Delete group",
            basis=offsets,
            confirm=group_id,
        )

    async def run() -> str:
        (await page.admin.delete_groups([group_id])).single()
        return f"Deleted the group {group_id}."

    return Change(command=command, audit=("DELETE", "GROUP", group_id), plan=plan, run=run, next_url=page.url("groups"))


async def _check_changeable(page: Page, command: str, problem: str) -> list[str]:
    """Raise Failure if the group is protected. Return what else uses it, such as a connector."""
    group_id, usage = page.query.required("id"), await usage_of(page.access)
    if protection := usage.protection(group_id, ResourceKind.GROUP):
        raise protected_failure(group_id, protection, command, problem)
    return list(dict.fromkeys(use.user for use in usage.of(group_id, ResourceKind.GROUP)))


async def _positions(page: Page, group: GroupDescription) -> dict[str, int]:
    """The committed offsets, or the start offsets of a share group."""
    if group.type == SHARE:
        committed = (await any_type.share_starts(page.admin, [group.group_id]))[group.group_id]
    else:
        committed = (await page.admin.committed_offsets([group.group_id])).single()
    return _version_of(committed)


def _version_of(committed: Mapping[TopicPartition, Any]) -> dict[str, int]:
    return {str(partition): commit.offset for partition, commit in committed.items() if commit.offset >= 0}
