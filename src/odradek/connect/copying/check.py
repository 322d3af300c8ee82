"""Tries a sink's relation and its target before the sink is created. It leaves nothing behind."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.changes.rows import Table
from odradek.changes.view_status import VIEW_REMEDY
from odradek.client import Admin
from odradek.connect.client_settings import ClientSettings
from odradek.connect.copying.background_checks import TABLES_PER_MINUTE
from odradek.connect.copying.copies import TAKE_OVER_REMEDY, conflict
from odradek.connect.copying.opening import new_target, registry_of
from odradek.connect.copying.relations import OwnedCopy, Readiness, Relation, Relations, open_relations, topic_to_authorize
from odradek.connect.copying.state import parse_state
from odradek.connect.core.copy_settings import CopySettings
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle, UnmetPrerequisite
from odradek.connect.plugin.row_target import RowTarget
from odradek.connect.plugin.settings import settings_from
from odradek.services.upstream.source_topics import SourceTopics

_CONNECTION_REMEDY: Final = "Check the address and the credentials, and that the Connect worker can reach the target"
_SOURCE_REMEDY: Final = "Run DESCRIBE SOURCE"


class CopyCheck(NamedTuple):
    """`tables` has the locations of the copies. `former_owners` has the `copy.id` of each that would be taken from another sink."""

    problems: list[Obstacle]
    warnings: list[Obstacle]
    effects: list[Obstacle]
    tables: list[str]
    former_owners: dict[str, str]
    identity: str = ""


async def check_copy(
    connector: Any, config: Mapping[str, str], worker: Mapping[str, str], owned: Mapping[str, OwnedCopy], authorize: Callable[[str], None]
) -> CopyCheck:
    """`owned` has the copies of an existing sink. `authorize` raises unless the owner may read a topic. Raises ClientError."""
    settings = settings_from(CopySettings, config)
    target = new_target(connector, config)
    async with Admin(settings=ClientSettings(worker, config).admin_of_consumer()) as admin:
        topics = SourceTopics(admin)
        relations = open_relations(settings, topics, partial(registry_of, config, worker))
        for topic in relations.own_topics:
            authorize(topic_to_authorize(settings, topic))
            await topics.describe([topic])
        await relations.refresh(owned, has_news=True)
    present = [relation for relation in relations.by_name.values() if relation.readiness is not Readiness.DROPPED]
    for relation in present:
        authorize(relation.topic)
    if target.is_transactional and relations.transaction_topic:
        authorize(topic_to_authorize(settings, relations.transaction_topic))
    result = CopyCheck([], [], [], [], {})
    _check_relations(settings, relations, present, result)
    try:
        await target.open()
        await _check_target(settings, target, present, result)
        return result._replace(identity=await target.identity())
    except (RetriableError, ConnectError) as error:
        result.problems.append(error.obstacle if isinstance(error, UnmetPrerequisite) else unusable_target(str(error)))
        return result
    finally:
        await target.close()


def unusable_target(reason: str) -> Obstacle:
    return Obstacle(f"the target cannot be used: {reason.rstrip('.')}", _CONNECTION_REMEDY)


def _check_relations(settings: CopySettings, relations: Relations, present: list[Relation], result: CopyCheck) -> None:
    is_single = bool(settings.view or settings.table)
    if not present and (is_single or not relations.transaction_topic):
        result.problems.append(Obstacle(f"{settings.table or settings.source} has no table to copy", _SOURCE_REMEDY))
    for relation in present:
        problem = relation.problem.removesuffix(f" {VIEW_REMEDY}").rstrip(".")
        obstacle = Obstacle(f"{relation.name}: {problem}", "Query it for the details")
        if relation.shape is None:
            (result.problems if is_single else result.warnings).append(obstacle)
        elif relation.problem and relation.readiness is not Readiness.SETTLING:
            result.warnings.append(obstacle)


async def _check_target(settings: CopySettings, target: RowTarget, present: list[Relation], result: CopyCheck) -> None:
    tables = {relation.name: relation.shape.table for relation in present if relation.shape is not None}
    users: dict[str, str] = {}
    for name, table in tables.items():
        location = target.location(table.name)
        if users.setdefault(location, name) != name:
            problem = f"{users[location]} and {name} would both be copied to {location}"
            result.problems.append(Obstacle(problem, "Copy them with separate sinks and other names"))
            continue
        result.tables.append(location)
        stored = await target.inspect(table.name) if target.is_readable else None
        state = None if stored is None else parse_state(stored.state)
        if stored is None or (state is not None and state.owner == settings.id):
            continue
        if not settings.takes_over:
            result.problems.append(Obstacle(conflict(location, stored), TAKE_OVER_REMEDY))
            continue
        if state is not None:
            result.former_owners[location] = state.owner
        if others := await target.other_columns(table):
            problem = f"{location} has columns that {name} lacks, and whose values the sink leaves as they are: {', '.join(others)}"
            result.warnings.append(Obstacle(problem, "Drop them unless you need them"))
        if stored.has_rows:
            result.effects.append(Obstacle(f"the rows of {location} will be replaced", f"Those that {name} lacks will be deleted"))
    if not result.problems:
        result.problems.extend(await target.check(list(tables.values())))
    if target.is_readable:
        result.warnings.extend(restore_delays(target, tables.values()))


def restore_delays(target: RowTarget, tables: Collection[Table]) -> list[Obstacle]:
    """Warnings about the restores that the background checks do not notice within a minute."""
    remedy = "Run `odradek sink repair` after such a restore"
    if not all(map(target.can_find, tables)):
        problem = (
            "the sink cannot look up these rows by key, so only a whole check notices rows that were restored or rolled back. "
            "The next one follows after 100 times the duration of the last, within 40 seconds to 24 hours"
        )
        return [Obstacle(problem, remedy)]
    if len(tables) > TABLES_PER_MINUTE:
        minutes = math.ceil(len(tables) / TABLES_PER_MINUTE)
        return [Obstacle(f"with {len(tables):,} tables, the sink needs up to {minutes} minutes to notice a restore of one table", remedy)]
    return []
