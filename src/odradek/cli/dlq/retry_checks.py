"""Checks the retry of a worker's dead letters before any record is written, and prints what it means for other readers."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from odradek.base.error_codes import ErrorCode
from odradek.cli.dlq.formats import printable, records_text
from odradek.cli.dlq.resolving import Selected
from odradek.cli.dlq.topic_scan import TopicScan
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import CONSUMER_PROTOCOL_TYPE, EMPTY, SHARE, STREAMS
from odradek.client.admin.core.share_group_calls import FetchShareStarts
from odradek.client.connection.requester import Deadline
from odradek.client.dead_letters.core.letter import Owner, OwnerKind
from odradek.client.dead_letters.core.retry_route import GroupTopics, RetryRoute
from odradek.client.dead_letters.retention import visible_settings
from odradek.client.errors import BrokerError
from odradek.toolkit.dead_letters.requeuing import TIMEOUT_S
from odradek.toolkit.dead_letters.resending import reject_followed_tables


async def checked_route(scan: TopicScan, selected: Selected) -> RetryRoute:
    """Raises CommandFailed or ExplainedError if the retry is impossible, or has a consequence that the user has not allowed."""
    admin, options, owner = scan.admin, scan.options, selected.queue.owner
    if owner.kind not in (OwnerKind.GROUP, OwnerKind.SHARE_GROUP) or not owner.name:
        why = "only share groups, the groups of workers, and connectors that run in an Odradek worker, can receive a retry"
        help_line = "export the records with `odradek dlq show -o json`, and then discard them"
        raise CommandFailed(f"the records of {printable(str(owner))} cannot be retried", why=why, help_line=help_line)
    if selected.without_origin_count:
        what = f"the headers of {records_text(selected.without_origin_count)} have no origin"
        raise CommandFailed(what, help_line="select the others with --origin")
    route = RetryRoute(scan.topic.name, owner.name, await _group_topics(admin, owner))
    targets = sorted({route.target(origin.topic) for origin in selected.origins})
    scan.access.targets = targets
    topics = (await admin.describe_topics(targets)).topics
    for name, topic in topics.items():
        if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise BrokerError(topic.error_code, f'the records cannot be written to the topic "{name}"')
    route.check(selected.origins, topics)
    await reject_followed_tables(admin, route, targets)
    print(f"note: the records are appended to {', '.join(targets)}, after any newer records with the same key", file=sys.stderr)
    advice = f"create the topic {route.retry_topic} and add it to the worker's topics"
    if readers := route.other_readers(targets):
        consequence = f"other groups would receive the records a second time: {printable(', '.join(readers))}"
        _require(consequence, f"{advice}, or add --allow-other-groups", is_allowed=options.allow_other_groups or options.dry_run)
    if compacted := await _compacted(admin, targets):
        consequence = f"the records would replace newer ones with the same key, because {compacted[0]} is compacted"
        _require(consequence, f"{advice}, or add --allow-compacted", is_allowed=options.allow_compacted or options.dry_run)
    return route


def _require(consequence: str, help_line: str, *, is_allowed: bool) -> None:
    if not is_allowed:
        raise CommandFailed(consequence, help_line=f"nothing was retried; {help_line}")
    print(f"warning: {consequence}", file=sys.stderr)


async def _compacted(admin: AdminClient, topics: Sequence[str]) -> list[str]:
    compacted = []
    for topic in topics:
        settings = await visible_settings(admin, topic)
        if settings is None:
            print(
                f"warning: you may not describe the settings of {topic}; if it is compacted, the records replace newer ones",
                file=sys.stderr,
            )
        elif "compact" in (settings.get("cleanup.policy") or ""):
            compacted.append(topic)
    return compacted


async def _group_topics(admin: AdminClient, owner: Owner) -> dict[str, GroupTopics]:
    listed = await admin.list_groups()
    share_ids = [group.group_id for group in listed if group.type == SHARE]
    other_ids = [group.group_id for group in listed if group.type != SHARE]
    if owner.kind is OwnerKind.GROUP and owner.name not in other_ids:
        # The list omits a group that the user may not describe, whereas a request for its offsets is denied.
        other_ids.append(owner.name)
    partitions = {name: set(offsets) for name, offsets in (await admin.committed_offsets(other_ids)).all().items()}
    if share_ids:
        # An empty retry topic has no start offset yet.
        found = await admin.requester.ask(FetchShareStarts(include_unstarted=True), share_ids, Deadline.after(TIMEOUT_S))
        partitions |= {name: set(starts) for name, starts in found.done.items()}
    active_ids = [group.group_id for group in listed if group.state != EMPTY and group.type not in (SHARE, STREAMS)]
    subscribed: dict[str, set[str]] = {name: set() for name in partitions}
    for name, group in (await admin.describe_groups(active_ids)).done.items():
        if group.protocol_type == CONSUMER_PROTOCOL_TYPE:
            for member in group.members:
                subscribed[name].update(member.subscribed_topics, (partition.topic for partition in member.assignment))
    return {
        name: GroupTopics(frozenset(subscribed[name]), frozenset(partition.topic for partition in committed))
        for name, committed in partitions.items()
    }
