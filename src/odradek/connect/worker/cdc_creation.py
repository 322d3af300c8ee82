"""Checks that a new CDC source has the database privileges and the ACLs that its task will need.

A database or a cluster that does not respond causes no error here, because the task retries.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.changes.catalog import catalog_topic
from odradek.changes.channels import barrier_topic
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import ClientError
from odradek.client.grants import Grant, grant_advice, is_denial
from odradek.connect.access.rights import Rights, Use, first_denial
from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.common.envelope import table_topic, topic_name
from odradek.connect.cdc.common.record_format import CdcSource
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.transactions import transaction_topic
from odradek.connect.cdc.repair.routed_topics import RoutedTopics
from odradek.connect.core.configs import Config
from odradek.connect.core.owners import OWNER
from odradek.connect.data.database_table import Table
from odradek.connect.tasks.topic_creation import TopicRules
from odradek.connect.worker.isolated import isolated
from odradek.connect.worker.validation import Validated
from odradek.security.acl import AclOperation, ResourceKind
from odradek.security.sentences import action, who
from odradek.web.access.caller import Caller
from odradek.web.refusal import HttpRefusal

CHECK_S: Final = 10.0
_USER: Final = "database.user"
_EXCLUSIONS: Final = "column.exclude.list"


class SourceTopics(NamedTuple):
    """The task writes to all of `written`. A repair creates and describes those in `repaired`, and reads those in `read`."""

    written: Sequence[str]
    repaired: Sequence[str]
    read: Sequence[str]


async def database_check(connector: type[CdcSource[Any]], settings: CdcSettings) -> CreationCheck:
    try:
        return await isolated(lambda: connector.check_creation(settings), CHECK_S, "")
    except TimeoutError, OdradekError:
        return CreationCheck()


def with_findings(found: Validated, check: CreationCheck, hidden: Callable[[str], str]) -> Validated:
    """`found` has no problems yet. `hidden` removes the secrets of config providers from a text."""
    omissions = [hidden(str(omission)) for omission in check.omissions]
    problems = {_USER: [hidden(str(denial)) for denial in check.denials], _EXCLUSIONS: omissions if check.requires_columns else []}
    warnings = {_EXCLUSIONS: "; ".join(omissions)} if omissions and not check.requires_columns else {}
    return replace(found, problems={name: texts for name, texts in problems.items() if texts}, warnings={**found.warnings, **warnings})


def source_topics(settings: CdcSettings, config: Config, tables: Sequence[Table]) -> SourceTopics:
    """None of them is known if a transformation could route or drop a record by its content, which `topic.repair` rules out."""
    routed = RoutedTopics(settings, config)
    if not (settings.topic_repair or routed.has_only_routers):
        return SourceTopics((), (), ())
    of_tables = [routed.topic(table_topic(settings, table)) for table in tables]
    of_catalog = [catalog_topic(settings.topic_prefix), barrier_topic(settings.topic_prefix)] if settings.table_catalog else []
    transactions = [routed.topic(transaction_topic(settings))] if settings.provide_transaction_metadata else []
    written = [*of_tables, *of_catalog, *transactions, *map(routed.topic, settings.other_topics)]
    if not settings.topic_repair:
        return SourceTopics(written, (), ())
    return SourceTopics(written, [*of_tables, *of_catalog, *transactions], [*of_tables, *of_catalog])


async def require_topic_acls(rights: Rights, caller: Caller, config: Config, settings: CdcSettings, topics: SourceTopics) -> None:
    """Raises HttpRefusal, with the commands that grant what the connector's owner or its Kafka clients lack."""
    if not topics.written:
        return
    name, prefix = config.get("name", ""), topic_name(settings.topic_prefix + settings.topic_delimiter)
    try:
        async with asyncio.timeout(CHECK_S):
            missing = await _missing_topics(rights, config, topics.written)
            if OWNER in config:
                _require_owner_acls(rights.owner(config), caller, topics, missing, prefix)
            problems = [problem async for problem in _client_problems(rights, config, topics, missing, prefix)]
    except ClientError, TimeoutError:
        return
    if problems:
        raise HttpRefusal(400, rights.client.providers.hidden(f"Connector {name} cannot run: " + "\n".join(problems), config))


async def _missing_topics(rights: Rights, config: Config, names: Sequence[str]) -> list[str]:
    """They include those that the worker may not describe."""
    async with Admin(settings=rights.client.of_connector(config).admin()) as admin:
        described = (await admin.describe_topics(names)).topics
    return [name for name in names if not described[name].partitions]


def _require_owner_acls(owner: Caller, caller: Caller, topics: SourceTopics, missing: Sequence[str], prefix: str) -> None:
    # The advice must not reveal whether another team's topic exists.
    hidden = [name for name in topics.written if not owner.allows(AclOperation.DESCRIBE, ResourceKind.TOPIC, name)]
    created = [*missing, *hidden]
    uses = [*_uses(AclOperation.WRITE, topics.written), *_uses(AclOperation.CREATE, created), *_uses(AclOperation.READ, topics.read)]
    denied = [use for use in uses if not owner.allows(use.operation, use.kind, use.name)]
    if (denial := first_denial(owner, denied)) is not None:
        caller.audit(*denial[:3], allowed=False)
        advice = grant_advice({}, _grants(denied, prefix), principal=owner.principal)
        raise HttpRefusal(403, f"Forbidden: {who(owner.principal)} may not {denial.what}; {advice}", resource=denial.name)


async def _client_problems(rights: Rights, config: Config, topics: SourceTopics, missing: Sequence[str], prefix: str) -> AsyncIterator[str]:
    """The clients usually have the same settings, and then get one command."""
    client = rights.client.of_connector(config)
    has_rules = rights.settings.topic_creation_enable and bool(TopicRules.read(client.connector).groups)
    # The broker creates the others at the producer's request.
    by_admin = set(missing if has_rules else topics.repaired).intersection(missing)
    by_producer = [name for name in missing if name not in by_admin]
    needs = [
        (client.admin_of_producer(), [*_uses(AclOperation.WRITE, topics.written), *_uses(AclOperation.CREATE, by_producer)]),
        (client.admin(), [*_uses(AclOperation.CREATE, sorted(by_admin)), *_uses(AclOperation.DESCRIBE_CONFIGS, topics.read)]),
        (client.admin_of_consumer(), _uses(AclOperation.READ, topics.read)),
    ]
    by_settings: dict[frozenset[tuple[str, str]], list[Use]] = {}
    for settings, uses in needs:
        by_settings.setdefault(frozenset(settings.items()), []).extend(uses)
    for items, uses in by_settings.items():
        if uses and (denied := await _denied(dict(items), uses)):
            what = action(denied[0].operation, denied[0].kind, denied[0].name)
            yield f"its Kafka client may not {what}; {grant_advice(dict(items), _grants(denied, prefix))}"


async def _denied(settings: Mapping[str, str], uses: Sequence[Use]) -> list[Use]:
    """Create on the cluster also allows a creation, so only a dry run is certain. A broker may not report the allowed operations."""
    names = {use.name for use in uses}
    new_topics = {use.name: NewTopic() for use in uses if use.operation is AclOperation.CREATE}
    async with Admin(settings=settings) as admin:
        described = (await admin.describe_topics(names)).topics
        allowed = await admin.acls.topic_operations(names)
        rejected = (await admin.create_topics(new_topics, is_dry_run=True)).refused if new_topics else {}

    def is_denied(use: Use) -> bool:
        if use.operation is AclOperation.CREATE:
            return use.name in rejected and is_denial(rejected[use.name])
        is_hidden = described[use.name].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        return is_hidden or (bool(allowed[use.name]) and use.operation not in allowed[use.name])

    return list(filter(is_denied, uses))


def _uses(operation: AclOperation, topics: Sequence[str]) -> list[Use]:
    return [Use(operation, topic) for topic in topics]


def _grants(uses: Sequence[Use], prefix: str) -> Iterator[Grant]:
    """An ACL on the prefix also covers the tables that are created later."""
    for use in uses:
        option = "--" + use.operation.name.lower().replace("_", "-")
        yield option, f"{prefix}*" if use.name.startswith(prefix) else use.name
