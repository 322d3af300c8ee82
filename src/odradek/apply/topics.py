"""Plans the changes to topics. The controller validates each one in a dry run."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.apply.changes import Batched, Change, Plan, transition
from odradek.apply.cluster import Cluster, require_described
from odradek.apply.definitions import Topic, setting_node
from odradek.apply.errors import ApplyError
from odradek.apply.folder import Folder
from odradek.apply.replicas import plan_replicas, replica_counts
from odradek.apply.usage import UsageReader
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import SettingError
from odradek.base.suggestions import did_you_mean
from odradek.client.admin.core.topic_calls import DEFAULT, AlterTopicSettings, NewTopic, TopicSetting
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.core.keyed_call import Outcomes, V
from odradek.client.errors import BrokerError, ClientError
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.config.topic.validation_note import validation_notes
from odradek.security.acl import AclOperation, ResourceKind
from odradek.security.sentences import action
from odradek.services.core.usage import Role, Usage, Use, partition_problem, setting_problem
from odradek.services.stateful_readers import growth_warnings
from odradek.toolkit.topic_losses import affects_cleanup, setting_losses

# Apache Kafka's controller writes at most 10,000 records for a request, including those of the topics' settings.
_DRY_RUN_PARTITIONS_MAX: Final = 250
# A running reassignment sets and removes these.
THROTTLES: Final = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


def overrides(settings: Mapping[str, TopicSetting]) -> dict[str, str]:
    return {name: one.value or "" for name, one in sorted(settings.items()) if one.is_own and name not in THROTTLES}


def plan_topics(plan: Plan, cluster: Cluster, folder: Folder, existing: Mapping[str, TopicDescription], reader: UsageReader) -> None:
    cluster.progress.show("planning the topics")
    settings = cluster.run(cluster.admin.topic_settings([name for name in folder.topics if name in existing]))
    differing = [name for name, topic in folder.topics.items() if _differs(topic, existing.get(name), settings.done.get(name, {}))]
    usage = reader.of_topics(differing)

    new: dict[str, Topic] = {}
    changed: dict[str, Topic] = {}
    name_by_metric: dict[str, str] = {}
    for name in dict.fromkeys([*differing, *settings.refused]):
        topic = folder.topics[name]
        with plan.checking():
            if name in settings.refused:
                raise topic.node.error(f"cannot read the settings of topic {name}: {settings.refused[name]}")
            if name in existing:
                require_described(name, existing[name].error_code)
            elif (twin := name_by_metric.setdefault(name.replace(".", "_"), name)) != name:
                raise topic.node.error(f"Kafka does not allow both {twin} and {name}, which differ only in . and _")
            if use := usage.protection(name):
                topic = _protected(plan, name, topic, use, existing.get(name), settings.done.get(name, {}))
            if name in existing:
                changed[name] = topic
            else:
                new[name] = topic

    first_change = len(plan.changes)
    _plan_creations(plan, cluster, new)
    with plan.checking():
        _plan_settings(plan, cluster, changed, existing, settings.done)
    _plan_partitions(plan, cluster, changed, existing)
    plan_replicas(plan, cluster, folder, existing)
    plan.changes[first_change:] = [_with_users(change, usage) for change in plan.changes[first_change:]]


def _differs(topic: Topic, found: TopicDescription | None, settings: Mapping[str, TopicSetting]) -> bool:
    if found is None or topic.partitions != len(found.partitions):
        return True
    has_other_replicas = topic.replicas is not None and replica_counts(found) != [topic.replicas]
    return has_other_replicas or bool(_setting_changes(topic, settings))


def _protected(
    plan: Plan, name: str, topic: Topic, use: Use, found: TopicDescription | None, settings: Mapping[str, TopicSetting]
) -> Topic:
    """Add the settings that a service has chosen for its state. Raises ApplyError if the definition would destroy that state."""
    if use.role is Role.STATE:
        chosen = use.settings if found is None else overrides(settings)
        if kept := [setting for setting in chosen if setting not in topic.config and setting not in use.settings]:
            plan.notes.append(f"topic {name} keeps its {', '.join(kept)}, because it {use.purpose}")
        topic = replace(topic, config={**chosen, **topic.config})
    effective = {setting: value.value for setting, value in settings.items() if value.value is not None}
    problem = partition_problem(use, None if found is None else len(found.partitions), topic.partitions)
    problem = problem or setting_problem(use, effective, _setting_changes(topic, settings))
    if problem is not None:
        raise ApplyError(
            f"{topic.node.location}: topic {name} {use.purpose}",
            why=problem,
            help_line="correct the definition; only `odradek topic alter --force` overrides this",
        )
    return topic


def _with_users(change: Change, usage: Usage) -> Change:
    """Name the service whose topic changes, and the readers of a topic that loses records."""
    if change.action != "update":
        return change
    uses = [use for use in usage.of(change.name) if use.is_protected or (change.loses_records and use.role is Role.INPUT)]
    return replace(change, costs=[*change.costs, *_purposes(uses)])


def _purposes(uses: Sequence[Use]) -> list[str]:
    return sorted({f"it {use.purpose}" for use in uses})


def _rejection(name: str, topic: Topic, error: BrokerError) -> ApplyError:
    if error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return ApplyError(f"{topic.node.location}: topic {name}: {error}", help_line="if the folder grants you this, apply its ACLs first")
    setting = _invalid_setting(topic) if error.code in (ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_REQUEST) else None
    if setting is None:
        return topic.node.error(f"topic {name}: {error}")
    hint = "" if setting in TOPIC_SETTINGS else did_you_mean(setting, TOPIC_SETTINGS)
    return setting_node(topic, setting).error(f"topic {name}: {error}{hint}")


def _invalid_setting(topic: Topic) -> str | None:
    """The controller decides whether a topic is valid. Our table of settings only finds the line to show."""
    for name, value in topic.config.items():
        try:
            TOPIC_SETTINGS[name].parse(value)
        except KeyError, SettingError:
            return name
    return None


def _validated(plan: Plan, cluster: Cluster, topics: Mapping[str, Topic], dry_run: Outcomes[str, V]) -> list[str]:
    """Return the topics that passed the dry run, and record the problems of the others."""
    rejected = cluster.rejections(dry_run)
    plan.problems += [_rejection(name, topic, rejected[name]) for name, topic in topics.items() if name in rejected]
    return [name for name in topics if name not in rejected]


def _plan_creations(plan: Plan, cluster: Cluster, topics: Mapping[str, Topic]) -> None:
    def create(batch: dict[str, NewTopic]) -> Mapping[str, ClientError]:
        return cluster.run(cluster.admin.create_topics(batch)).refused

    requested = {name: NewTopic(topic.partitions, topic.replicas or DEFAULT, topic.config) for name, topic in topics.items()}
    for names in _within_partition_limit({name: topic.partitions for name, topic in topics.items()}):
        dry_run = cluster.run(cluster.admin.create_topics({name: requested[name] for name in names}, is_dry_run=True))
        for name in _validated(plan, cluster, {name: topics[name] for name in names}, dry_run):
            topic, created = topics[name], dry_run.done.get(name)
            replicas = topic.replicas or (created and created.replication_factor) or "the cluster's default"
            details = [f"{key}: {value}" for key, value in {"partitions": topic.partitions, "replicas": replicas, **topic.config}.items()]
            plan.changes.append(Change("create", "topic", name, Batched(create, name, requested[name], topic.partitions), details))
            plan.notes += [f"topic {name}: {note}" for note in validation_notes(topic.config)]


def _within_partition_limit(partitions: Mapping[str, int]) -> Iterator[list[str]]:
    """Split topics into dry runs, because a controller rejects a whole request that has too many partitions."""
    names: list[str] = []
    total = 0
    for name, count in partitions.items():
        if names and total + count > _DRY_RUN_PARTITIONS_MAX:
            yield names
            names, total = [], 0
        names.append(name)
        total += count
    if names:
        yield names


def _setting_changes(topic: Topic, settings: Mapping[str, TopicSetting]) -> dict[str, str | None]:
    own = {name: _parsed(name, one.value or "") for name, one in settings.items() if one.is_own}
    changes: dict[str, str | None] = {name: value for name, value in topic.config.items() if own.get(name) != _parsed(name, value)}
    return changes | {name: None for name in overrides(settings) if name not in topic.config}


def _plan_settings(
    plan: Plan,
    cluster: Cluster,
    topics: Mapping[str, Topic],
    existing: Mapping[str, TopicDescription],
    settings: Mapping[str, Mapping[str, TopicSetting]],
) -> None:
    def alter(batch: dict[str, Mapping[str, str | None]]) -> Mapping[str, ClientError]:
        return cluster.run(cluster.admin.alter_settings_by_topic(batch)).refused

    changes_by_topic = {name: changes for name, topic in topics.items() if (changes := _setting_changes(topic, settings[name]))}
    if not changes_by_topic:
        return
    dry_run = cluster.each(AlterTopicSettings(changes_by_topic, is_dry_run=True), changes_by_topic)
    valid = _validated(plan, cluster, {name: topics[name] for name in changes_by_topic}, dry_run)
    counts = cluster.record_counts([existing[name] for name in valid if affects_cleanup(changes_by_topic[name])])
    for name in valid:
        changes = changes_by_topic[name]
        effective = {key: setting.value or "" for key, setting in settings[name].items()}
        shown = {key: value if settings[name][key].is_own else f"{value} (default)" for key, value in effective.items()}
        details = [transition(key, shown.get(key), value, unset="the cluster's default") for key, value in changes.items()]
        count = counts.get(name, 0)
        losses = cluster.run(setting_losses(cluster.admin, existing[name], effective, changes, count, timeout_s=cluster.timeout_s))
        plan.changes.append(Change("update", "topic", name, Batched(alter, name, changes), details, losses, bool(losses)))
        plan.notes += [f"topic {name}: {note}" for note in validation_notes(changes)]


def _parsed(name: str, text: str) -> object:
    """Brokers return a value in its canonical form, such as `0.5` for `.50`."""
    try:
        return TOPIC_SETTINGS[name].parse(text)
    except KeyError, SettingError:
        return text.strip()


def _plan_partitions(plan: Plan, cluster: Cluster, topics: Mapping[str, Topic], existing: Mapping[str, TopicDescription]) -> None:
    def grow(batch: dict[str, int]) -> Mapping[str, ClientError]:
        return cluster.run(cluster.admin.add_partitions(batch)).refused

    added: dict[str, int] = {}
    for name, topic in topics.items():
        old = len(existing[name].partitions)
        if topic.partitions > old:
            added[name] = topic.partitions - old
        elif topic.partitions < old:
            problem = f"topic {name} has {old} partitions, and cannot shrink to {topic.partitions}"
            plan.problems.append(topic.node.error(problem, "`odradek topic copy` fills a smaller topic"))

    has_changelogs = any(name.endswith("-changelog") for name in existing)
    for names in _within_partition_limit(added):
        dry_run = cluster.run(cluster.admin.add_partitions({name: topics[name].partitions for name in names}, is_dry_run=True))
        for name in _validated(plan, cluster, {name: topics[name] for name in names}, dry_run):
            old, new = len(existing[name].partitions), topics[name].partitions
            costs = [f"about {1 - math.gcd(old, new) / new:.0%} of keys move to another partition, and their earlier records stay behind"]
            if has_changelogs:
                costs += [warning.removeprefix("warning: ") for warning in cluster.run(growth_warnings(cluster.admin, name))]
            details = [transition("partitions", old, new)]
            plan.changes.append(Change("update", "topic", name, Batched(grow, name, new, added[name]), details, costs))


def plan_topic_deletions(plan: Plan, cluster: Cluster, topics: Sequence[TopicDescription], uses: Mapping[str, Sequence[Use]]) -> None:
    def delete(batch: dict[str, None]) -> Mapping[str, ClientError]:
        return cluster.run(cluster.admin.delete_topics(list(batch))).refused

    denied = set() if cluster.options.read_only else cluster.denied_topics(AclOperation.DELETE, [topic.name for topic in topics])
    allowed = []
    for topic in topics:
        with plan.checking():
            require_described(topic.name, topic.error_code)
            if topic.name in denied:
                what = f"you may not {action(AclOperation.DELETE, ResourceKind.TOPIC, topic.name)}"
                raise ApplyError(what, help_line="`odradek acl test` shows why")
            allowed.append(topic)
    counts = cluster.record_counts(allowed)
    for topic in allowed:
        name, count = topic.name, counts[topic.name]
        costs = [f"deletes up to {count:,} records"] if count else []
        costs += _purposes(uses[name])
        run = Batched(delete, name, weight=len(topic.partitions))
        plan.changes.append(Change("delete", "topic", name, run, (), costs, loses_records=count > 0, deleted_topic=name))
