"""ASSERT TOPIC and ASSERT SCHEMA, which wait for a condition."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from odradek.security.acl import AclOperation
from odradek.sql.answers import Entity
from odradek.sql.language.syntax.statements import AssertSchema, AssertTopic
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.errors import AssertionFailed
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import ASSERT_SCHEMA_MS, ASSERT_TOPIC_MS, SqlSettings

_RETRY_S: Final = 0.1


async def assert_topic(cluster: Cluster, statement: AssertTopic, settings: SqlSettings, permissions: Permissions) -> Entity:
    name = statement.topic

    async def failure() -> str:
        permissions.require(AclOperation.DESCRIBE, name)
        topic = await cluster.topic(name)
        if topic is None or not statement.exists:
            return _mismatch(f"Topic {name}", exists=topic is not None, should_exist=statement.exists)
        actual, errors = {"partitions": topic.partitions, "replicas": topic.replicas}, []
        for key, literal in statement.properties.items():
            if (found := actual.get(key.lower())) is None:
                errors.append(f"Cannot assert unknown topic property: {key}")
            elif found != literal.value:
                errors.append(
                    f"Mismatched configuration for topic {name}: For config {key.lower()}, expected {literal.value!s} got {found}"
                )
        return "\n".join(errors)

    await _wait(failure, statement.timeout.ms if statement.timeout else settings[ASSERT_TOPIC_MS])
    return {"@type": "assert_topic", "topicName": name, "exists": statement.exists}


async def assert_schema(cluster: Cluster, statement: AssertSchema, settings: SqlSettings, permissions: Permissions) -> Entity:
    subject, schema_id = statement.subject, statement.id
    what = "Schema with" + (f" subject name {subject}" if subject else "") + (f" id {schema_id}" if schema_id is not None else "")

    async def failure() -> str:
        caller = permissions.caller
        if subject is not None and not caller.allows_subject(AclOperation.READ, subject):
            raise permissions.denial("READ", "SUBJECT", subject, f"read the subject {subject}, which needs Read on its topic")
        if schema_id is None:
            exists = await cluster.ask_registry("GET", "subjects", subject or "", "versions", "latest") is not None
        else:
            subjects = await cluster.ask_registry("GET", "schemas", "ids", str(schema_id), "subjects")
            if caller.has_acls:
                subjects = [one for one in subjects or () if caller.allows_subject(AclOperation.READ, one)] or None
            exists = subjects is not None and (subject is None or subject in subjects)
        return _mismatch(what, exists=exists, should_exist=statement.exists)

    await _wait(failure, statement.timeout.ms if statement.timeout else settings[ASSERT_SCHEMA_MS])
    return {"@type": "assert_schema", "subject": subject, "id": schema_id, "exists": statement.exists}


def _mismatch(what: str, *, exists: bool, should_exist: bool) -> str:
    return "" if exists == should_exist else f"{what} exists" if exists else f"{what} does not exist"


async def _wait(failure: Callable[[], Awaitable[str]], timeout_ms: int) -> None:
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + timeout_ms / 1_000
    while message := await failure():
        if clock() >= deadline_s:
            raise AssertionFailed(message)
        await asyncio.sleep(_RETRY_S)
