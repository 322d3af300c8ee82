"""The connector configuration with which every topic equals its table, from the URL of a database."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import urlencode
from zlib import crc32

from odradek.changes.channels import default_transaction_topic
from odradek.changes.database_url import MYSQL as MYSQL
from odradek.changes.database_url import POSTGRESQL as POSTGRESQL
from odradek.changes.database_url import DatabaseUrl as DatabaseUrl
from odradek.changes.database_url import addresses_text
from odradek.changes.database_url import parse_url as parse_url
from odradek.changes.url_options import KEY_PASSWORD_SETTING, LIBPQ_OPTIONS, SERVER_OPTIONS, TLS_OPTIONS, TLS_SETTINGS

CONNECTOR_CLASSES: Final = {POSTGRESQL: "postgres-changes", MYSQL: "mysql-changes"}
CATALOG_DEFAULTS: Final = "table.catalog.defaults"
PUBLISH_DEFAULTS: Final = "table.catalog.defaults.publish"
_SNAPSHOT_WHILE_STREAMING: Final = "snapshot.while.streaming"
# These change what a topic's consumers get, and the sources of release 0.4 lack them.
_LIFELONG_SETTINGS: Final = (CATALOG_DEFAULTS, PUBLISH_DEFAULTS, _SNAPSHOT_WHILE_STREAMING)
# A larger change blocks its table.
RECORD_BYTES_MAX: Final = 16 << 20
# A view that falls further behind skips to a later commit. Retention deletes whole segments.
TRANSACTION_BYTES_MAX: Final = 1 << 30
_TRANSACTION_SEGMENT_BYTES: Final = 64 << 20
# The setting for each option of a URL.
_OPTIONS: Final = {
    POSTGRESQL: {name: f"database.{name}" for name in (*TLS_OPTIONS, *SERVER_OPTIONS)},
    MYSQL: TLS_SETTINGS,
}
_AVRO: Final = "io.confluent.connect.avro.AvroConverter"
# PostgreSQL's names have 63 bytes, including the suffixes that the connector adds.
_SLOT_PREFIX_CHARACTERS_MAX: Final = 24
_SERVER_ID_MIN: Final = 1 << 30
# MySQL's connector accepts no shorter one.
_CONNECT_TIMEOUT_S_MIN: Final = 2
_COLUMN_LISTS: Final = ("column.exclude.list", "column.publish.list", "column.text.list")
_ANY_TABLE: Final = r".*\."


class SourceScope(NamedTuple):
    """What a source reads, apart from a list of tables. A column is its schema, table and name, or only its name for all tables."""

    schemas: tuple[str, ...] = ()
    excluded_columns: tuple[tuple[str, ...], ...] = ()
    text_columns: tuple[tuple[str, ...], ...] = ()
    publication: str | None = None
    # Those that are published although they may have the values of an excluded column.
    approved_columns: tuple[tuple[str, ...], ...] = ()


WHOLE_DATABASE: Final = SourceScope()


def source_config(
    url: DatabaseUrl,
    prefix: str,
    unique: str,
    tables: Sequence[tuple[str, str]] | None = None,
    *,
    partitions: int = 1,
    replicas: int = -1,
    scope: SourceScope = WHOLE_DATABASE,
) -> dict[str, str]:
    """The configuration without the connector's name. Its worker needs a schema registry.

    `prefix` starts every topic name, and has no dot. `unique` is random text that keeps the slot or replica ID apart from those of other
    clusters, and must stay the same for the life of the source. `tables` has exact schemas and names. None selects all, also later ones.
    """
    config = {
        "connector.class": CONNECTOR_CLASSES[url.kind],
        "database.hostname": url.host,
        "database.port": str(url.port),
        "database.user": url.user,
        "topic.prefix": prefix,
        "table.catalog": "true",
        _SNAPSHOT_WHILE_STREAMING: "true",
        CATALOG_DEFAULTS: "true",
        "topic.repair": "true",
        "topic.repair.check.interval.ms": "1000",
        "record.format": "debezium",
        "extended.headers.enabled": "false",
        "key.converter": _AVRO,
        "value.converter": _AVRO,
        "topic.creation.default.partitions": str(partitions),
        "topic.creation.default.replication.factor": str(replicas),
        "topic.creation.default.max.message.bytes": str(RECORD_BYTES_MAX),
        "topic.creation.groups": "transactions",
        "topic.creation.transactions.include": _escaped(default_transaction_topic(prefix)),
        "topic.creation.transactions.retention.bytes": str(TRANSACTION_BYTES_MAX),
        "topic.creation.transactions.segment.bytes": str(_TRANSACTION_SEGMENT_BYTES),
        "producer.override.max.request.size": str(RECORD_BYTES_MAX),
    }
    if url.password is not None:
        config["database.password"] = url.password
    if url.key_password is not None:
        config[KEY_PASSWORD_SETTING] = url.key_password
    if url.other_hosts:
        config["database.other.hosts"] = addresses_text(url.other_hosts)
    if tables is not None:
        config["table.include.list"] = ",".join(_exact_pattern(f"{schema}.{name}") for schema, name in tables)
    for name, columns in zip(_COLUMN_LISTS, (scope.excluded_columns, scope.approved_columns, scope.text_columns), strict=True):
        if columns:
            config[name] = ",".join(map(_column_pattern, columns))
    config |= {_OPTIONS[url.kind][name]: value for name, value in url.options.items() if name in _OPTIONS[url.kind]}
    token = crc32(f"{prefix} {unique}".encode())
    schemas = followed_schemas(url, scope) if tables is None else ()
    if url.kind == MYSQL:
        if timeout_s := int(url.options.get("connect_timeout", 0)):
            config["connect.timeout.ms"] = str(max(timeout_s, _CONNECT_TIMEOUT_S_MIN) * 1_000)
        return config | _mysql_settings(token, schemas or sorted({schema for schema, _ in tables or ()}))
    config |= _postgres_settings(url, prefix, token, has_all_tables=tables is None and not schemas)
    if schemas:
        config["schema.include.list"] = ",".join(map(_exact_pattern, schemas))
    if options := {name: value for name, value in url.options.items() if name in LIBPQ_OPTIONS}:
        config["database.libpq.options"] = urlencode(options)
    if scope.publication is not None:
        config |= {"publication.name": scope.publication, "publication.autocreate.mode": "disabled"}
    return config


def with_lifelong_settings(config: Mapping[str, str], current: Mapping[str, str]) -> dict[str, str]:
    """The configuration for an existing source, which publishes its rows as it did before."""
    others = {name: text for name, text in config.items() if name not in _LIFELONG_SETTINGS}
    return others | {name: current[name] for name in _LIFELONG_SETTINGS if name in current}


def followed_schemas(url: DatabaseUrl, scope: SourceScope) -> tuple[str, ...]:
    """Those of a source without a list of tables. Empty for all."""
    if scope.schemas:
        return scope.schemas
    return (url.default_schema,) if url.kind == MYSQL or "schema" in url.options else ()


def _postgres_settings(url: DatabaseUrl, prefix: str, token: int, *, has_all_tables: bool) -> dict[str, str]:
    readable = re.sub("[^a-z0-9]", "_", prefix.lower())[:_SLOT_PREFIX_CHARACTERS_MAX]
    name = f"odradek_{readable}_{token:08x}"
    return {
        "database.dbname": url.database,
        "slot.name": name,
        "publication.name": name,
        "publication.autocreate.mode": "all_tables" if has_all_tables else "filtered",
        "publish.via.partition.root": "true",
        "interval.handling.mode": "string",
        "extension.types": "text",
    }


def _mysql_settings(token: int, databases: Sequence[str]) -> dict[str, str]:
    return {
        "database.include.list": ",".join(map(_exact_pattern, databases)),
        "database.server.id": str(_SERVER_ID_MIN + token % _SERVER_ID_MIN),
        "include.schema.changes": "false",
        "bigint.unsigned.handling.mode": "precise",
        # The change starts a repair instead of failing the task.
        "event.processing.failure.handling.mode": "warn",
    }


def _exact_pattern(name: str) -> str:
    """A Java regular expression without commas that matches only this name, in this case."""
    return f"(?-i:{_escaped(name)})"


def _column_pattern(column: Sequence[str]) -> str:
    """It ignores case, so that no spelling of an excluded column is published."""
    if len(column) == 1:
        return f"{_ANY_TABLE}(?i:{_escaped(column[0])})"
    return f"(?i:{_escaped('.'.join(column))})"


def qualified_column(pattern: str) -> str | None:
    """SCHEMA.TABLE.COLUMN, if `source_config` has written the pattern for a column of one table."""
    name = pattern_name(pattern)
    return name if pattern == f"(?i:{_escaped(name)})" else None


def column_patterns(config: Mapping[str, str]) -> list[str]:
    return [pattern for name in _COLUMN_LISTS if name in config for pattern in config[name].split(",")]


def missing_column_problem(pattern: str) -> str:
    """What the connector's check reports for one of the `column_patterns` that matches nothing."""
    return f"no followed table has the column {pattern_name(pattern)}"


def _escaped(name: str) -> str:
    escaped = re.sub(r"\W", lambda found: rf"\x{{{ord(found[0]):x}}}", name, flags=re.ASCII)
    return escaped.replace(r"\x{2e}", r"\.")


def pattern_name(pattern: str) -> str:
    """The name in a pattern of `source_config`. Any other pattern is returned as it is."""
    found = re.fullmatch(r"\(\?-?i:(.*)\)", pattern.removeprefix(_ANY_TABLE))
    if found is None:
        return pattern
    return re.sub(r"\\x\{([0-9a-f]+)\}", lambda code: chr(int(code[1], 16)), found[1].replace(r"\.", "."))
