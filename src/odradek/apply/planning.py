"""Builds the whole plan for a folder, and puts its changes in dependency order."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from odradek.apply.access import plan_acls, plan_quotas, plan_users
from odradek.apply.changes import Change, Plan
from odradek.apply.cluster import Cluster
from odradek.apply.connectors import plan_connectors
from odradek.apply.errors import ApplyError
from odradek.apply.folder import Folder
from odradek.apply.impact import add_impact, can_affect_services
from odradek.apply.role_deletions import check_deleted_roles
from odradek.apply.schemas import call, plan_schemas, plan_subject_deletions
from odradek.apply.subfolders import LOCK_FILE
from odradek.apply.topics import plan_topic_deletions, plan_topics
from odradek.apply.usage import UsageReader, internal_topic_notes
from odradek.client.connection.core.cluster import TopicDescription
from odradek.serde.registered_schema import Schema
from odradek.services.core.usage import Role, Use
from odradek.sql.libraries import require_sql_libraries
from odradek.web.service_topics import has_internal_name

# Each kind may depend on the earlier ones, and deletions run in reverse. SQL runs between the two, in its own order.
_ORDER: Final = ("user", "acl", "quota", "topic", "compatibility", "subject", "connector")


@dataclass
class _Uses:
    """What the connectors and SQL objects need after the plan: the users of each topic, and tests for the topics that they create."""

    users: dict[str, list[str]] = field(default_factory=dict)
    owners: list[Callable[[str], bool]] = field(default_factory=list)

    def add(self, users: Mapping[str, list[str]], owns: Callable[[str], bool]) -> None:
        self.owners.append(owns)
        for topic, names in users.items():
            self.users.setdefault(topic, []).extend(names)

    def owns(self, topic: str) -> bool:
        return any(owns(topic) for owns in self.owners)


def make_plan(cluster: Cluster, folder: Folder) -> Plan:
    """Raises ApplyError with every problem that it found. Changes nothing."""
    plan = Plan(prune=cluster.options.prune, requires_running=cluster.options.require_running, progress=cluster.progress)
    _check_folder(plan, folder)
    existing = cluster.topics()
    usage = UsageReader(cluster, plan.notes)
    for kind, planner in (("users", plan_users), ("acls", plan_acls), ("quotas", plan_quotas)):
        sections = (kind, "roles") if kind == "acls" else (kind,)
        if any(getattr(folder, section) or folder.prefixes[section] for section in sections):
            with plan.checking(f"cannot plan the {kind}"):
                planner(plan, cluster, folder)
    if any(change.kind in ("user", "acl") for change in plan.changes):
        cluster.require_administrator("change users and ACLs")
    # The services cannot know the ACLs that this plan adds.
    plan.checks_permissions = not cluster.options.read_only and not any(
        one.kind in ("user", "acl") and one.action == "create" for one in plan.changes
    )
    plan.ignores_owners = cluster.options.allow_no_authorizer and _states_owners(folder) and not cluster.has_authorizer
    if plan.ignores_owners:
        plan.notes.append("THE OWNERS ARE NOT APPLIED: this cluster has no authorizer")
    plan_topics(plan, cluster, folder, existing, usage)
    schemas = plan_schemas(plan, cluster, folder) if folder.schemas else {}
    topics = [one for name, one in sorted(existing.items()) if name not in folder.topics and folder.covers("topics", name)]
    subjects = call(cluster.registry, "GET", "subjects") if folder.prefixes["subjects"] else []
    subjects = [name for name in sorted(subjects) if name not in folder.schemas and folder.covers("subjects", name)]
    with plan.checking():
        uses = _plan_services(plan, cluster, folder, schemas, needs_uses=plan.prune and bool(topics or subjects))
        if not plan.problems:
            _add_costs_of_query_topics(plan, folder, usage)
            _prune_topics(plan, cluster, [one for one in topics if not uses.owns(one.name)], uses, usage)
            _prune_subjects(plan, cluster, folder, subjects, uses)
            check_deleted_roles(plan, cluster)
    if any(map(can_affect_services, plan.changes)):
        add_impact(plan, usage.reported, plan.existing_acls)
    cluster.progress.clear()
    plan.raise_problems()
    plan.changes.sort(key=_position)
    return plan


def topic_of(subject: str) -> str:
    return re.sub(r"-(key|value)$", "", subject)


def _states_owners(folder: Folder) -> bool:
    in_sql = any("ksql.owner" in text or "SET ROLE" in text.upper() for text in folder.sql.values())
    return in_sql or folder.owner is not None or any(connector.owner for connector in folder.connectors.values())


def _check_folder(plan: Plan, folder: Folder) -> None:
    plan.notes += [f"{file} is ignored, because it is not YAML, SQL or in `schemas`" for file in folder.ignored] + folder.doubts
    if plan.prune and folder.doubts:
        raise ApplyError(
            "cannot prune, because the folder may be incomplete",
            why="; ".join(folder.doubts),
            help_line="restore or remove it; if it is meant to be empty, write {} or [] for a section, or put .gitkeep into a folder; "
            f"a subfolder that was removed on purpose must also leave {LOCK_FILE} and git's index",
        )
    if plan.prune and not any(folder.prefixes.values()):
        raise ApplyError(
            "--prune deletes only within the folder's prefixes, and it has none", help_line="add `prefixes: {topics: [shop-]}`"
        )
    defined = {kind: getattr(folder, "schemas" if kind == "subjects" else kind) for kind in folder.prefixes}
    if plan.prune and (unscoped := [kind for kind, found in defined.items() if found and not folder.prefixes[kind]]):
        plan.notes.append(f"not pruned, because they have no prefixes: {', '.join(unscoped)}")


def _plan_services(plan: Plan, cluster: Cluster, folder: Folder, schemas: Mapping[str, Schema], *, needs_uses: bool) -> _Uses:
    uses = _Uses()
    deleted: set[str] = set()
    sql_connectors: set[str] = set()
    # A connector that the folder lacks may be that of a SQL source.
    needs_sql = needs_uses or (plan.prune and bool(folder.prefixes["connectors"]))
    if "sql" in folder.services or (needs_sql and cluster.has("sql")):
        require_sql_libraries("planning SQL")
        from odradek.apply.sql import plan_sql

        footprint = plan_sql(
            plan,
            cluster.sql,
            folder.sql,
            prefixes=folder.prefixes["sql"],
            prune=plan.prune,
            topics={name: one.partitions for name, one in folder.topics.items()},
            schemas=schemas,
            configs={name: one.config for name, one in folder.topics.items()},
            owner=folder.owner,
            roles=list(folder.roles),
        )
        uses.add(footprint.readers, footprint.owns)
        deleted = footprint.deleted
        sql_connectors = footprint.connectors
    if needs_uses or deleted:
        plan.notes += cluster.unknown_services(*(one for one in ("connect", "sql") if one not in folder.services))
    if "connect" in folder.services or ((needs_uses or deleted) and cluster.has("connect")):
        connected = plan_connectors(plan, cluster, folder, sql_connectors)
        uses.add(connected.named, connected.owns)
        for topic in sorted(deleted & connected.named.keys()):
            who_uses = _who_uses(connected.named[topic])
            plan.reject(f"cannot prune the query of topic {topic}: {who_uses} that topic", help_line="keep it, or change the connector")
    return uses


def _who_uses(users: Sequence[str]) -> str:
    *others, last = sorted(users)
    if not others:
        return f"{last} uses"
    return f"{', '.join(others)} and {last} use"


def _add_costs_of_query_topics(plan: Plan, folder: Folder, reader: UsageReader) -> None:
    """A dropped query takes its topic with it, whatever the prefixes of topics are and whichever sinks the folder cannot see."""
    changed = {change.subject for change in plan.changes}
    for index, change in enumerate(plan.changes):
        topic = change.deleted_topic
        if topic is None:
            continue
        inputs = [use for use in reader.reported.of(topic) if use.role is Role.INPUT and use.user not in changed]
        costs = sorted({f"the topic {topic} {use.purpose}" for use in inputs if use.is_optional or use.is_hidden})
        if change.action == "delete" and folder.prefixes["topics"] and not folder.covers("topics", topic):
            costs.append(f"the topic {topic} is outside the folder's prefixes for topics")
        plan.changes[index] = replace(change, costs=[*change.costs, *costs])


def _prune_topics(plan: Plan, cluster: Cluster, topics: list[TopicDescription], uses: _Uses, reader: UsageReader) -> None:
    # These are never listed, and reading the others' records is only worth its time before a deletion.
    topics = [topic for topic in topics if not topic.name.startswith("_")]
    if not plan.prune:
        plan.pruned("topic", [topic.name for topic in topics if not has_internal_name(topic.name)])
        return
    usage = reader.of_topics([topic.name for topic in topics])
    changed = {change.subject for change in plan.changes}
    kept = {topic.name: use for topic in topics if (use := usage.protection(topic.name) or usage.internal_use(topic.name))}
    plan.notes += internal_topic_notes("kept", kept)
    deleted: list[TopicDescription] = []
    optional_uses: dict[str, list[Use]] = {}
    for topic in (topic for topic in topics if topic.name not in kept):
        # `uses` has what connectors and queries need after the plan, but it lacks other users' connectors and the matches of patterns.
        hidden = sorted({use.user for use in usage.of(topic.name) if use.is_hidden and not use.is_optional})
        optional_uses[topic.name] = [use for use in usage.of(topic.name) if use.is_optional and use.user not in changed]
        if users := uses.users.get(topic.name) or hidden:
            plan.reject(f"cannot prune topic {topic.name}: {_who_uses(users)} it", help_line="add the topic to the folder")
        else:
            deleted.append(topic)
    with plan.checking("cannot prune the topics"):
        plan_topic_deletions(plan, cluster, deleted, optional_uses)


def _prune_subjects(plan: Plan, cluster: Cluster, folder: Folder, subjects: list[str], uses: _Uses) -> None:
    """Connectors and SQL register the subjects of their topics themselves."""
    unowned = [one for one in subjects if not has_internal_name(topic_of(one)) and not uses.owns(topic_of(one))]
    if plan.prune and (kept := [one for one in unowned if topic_of(one) in uses.users]):
        plan.notes.append(f"kept, because a connector or SQL uses their topics: {', '.join(kept)}")
    if pruned := plan.pruned("subject", [one for one in unowned if topic_of(one) not in uses.users]):
        plan_subject_deletions(plan, cluster.registry, folder, pruned)


def _position(change: Change) -> tuple[bool, int, bool]:
    kind = change.follows or change.kind
    distance = len(_ORDER) - _ORDER.index(kind) if kind in _ORDER else 0
    return change.affects_caller, distance if change.action == "delete" else -distance, change.follows is not None
