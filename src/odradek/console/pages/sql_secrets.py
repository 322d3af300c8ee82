"""Keeps connector secrets out of the SQL editor's results, errors and command lines."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields, is_dataclass

from odradek.config.redaction import secrets_of
from odradek.console.cluster.access import Access
from odradek.console.cluster.connector_secrets import password_settings
from odradek.console.cluster.services import Service
from odradek.console.errors import Failure
from odradek.console.records.config_topics import reject_config_topics
from odradek.sql.language.syntax import statements as syntax
from odradek.sql.language.syntax.queries import SourceRef


async def check_sources(access: Access, server: Service, statements: Sequence[syntax.Statement]) -> None:
    """Raise Failure if a statement reads Connect's config topic, directly or through a stream or table that is declared on it."""
    names = source_names(statements)
    topics = {one.topic for one in statements if isinstance(one, syntax.Print)}
    for one in statements:
        if isinstance(one, syntax.CreateSource):
            topics.add(str(one.properties["KAFKA_TOPIC"].value) if "KAFKA_TOPIC" in one.properties else one.name)
    if names:
        streams, tables = await server.call("POST", "ksql", body={"ksql": "SHOW STREAMS; SHOW TABLES;"}, is_quick=True)
        topics |= names | {one["topic"] for one in (*streams["streams"], *tables["tables"]) if one["name"].upper() in names}
    await reject_config_topics(access, topics)


def source_names(statements: Sequence[syntax.Statement]) -> set[str]:
    """The names that the statements read from, in upper case."""
    return {node.full_name.upper() for node in syntax_nodes(statements) if isinstance(node, SourceRef)}


def syntax_nodes(statements: Sequence[syntax.Statement]) -> Iterator[object]:
    """Every node of the syntax trees, including those of subqueries."""
    pending: list[object] = list(statements)
    while pending:
        yield (node := pending.pop())
        if isinstance(node, tuple | list):
            pending += node
        elif isinstance(node, Mapping):
            pending += node.values()
        elif is_dataclass(node):
            pending += (getattr(node, one.name) for one in fields(node))


async def connector_secrets(access: Access, statements: Sequence[syntax.Statement]) -> list[str]:
    """The secrets of the connectors that the statements create or describe. Without a worker, only settings' names identify them."""
    configs = [_config(one) for one in statements if isinstance(one, syntax.CreateConnector)]
    secrets = [secret for config in configs for secret in secrets_of(config)]
    if access.cluster.connect is not None:
        worker = access.service("Connect", access.cluster.connect)
        # The SQL server may use another worker, or other credentials.
        for one in statements:
            if isinstance(one, syntax.Describe) and one.what == "CONNECTOR" and one.name:
                with suppress(Failure):
                    configs.append(await worker.call("GET", "connectors", one.name, "config"))
        for config in configs:
            with suppress(Failure):
                secrets += secrets_of(config, await password_settings(worker, config))
    return secrets


def _config(statement: syntax.CreateConnector) -> dict[str, str]:
    return {name: str(literal.value) for name, literal in statement.properties.items()}
