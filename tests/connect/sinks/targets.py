"""Real targets for a followed table. Each one configures its sink, and reads its rows back as JSON-like values by column."""

import json
from base64 import b64decode
from decimal import Decimal
from urllib.parse import urlsplit

import httpx
from redis import Redis

from tests.connect.scripted_http import Answer

AVRO = dict.fromkeys(("key.converter", "value.converter"), "io.confluent.connect.avro.AvroConverter")
UNWRAP = {"transforms": "row", "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState"}
CLICKHOUSE_TYPES = {
    "smallint": "Int16", "int": "Int32", "bigint": "Int64", "oid": "UInt32", "boolean": "Bool", "real": "Float32", "float8": "Float64",
    "amount": "Decimal(12, 2)", "numeric(12, 2)": "Decimal(12, 2)", "numeric(20)": "Decimal(20, 0)",
    "numeric": "Decimal(60, 3)", "uuid": "UUID", "timestamptz(0)": "DateTime('UTC')", "bit": "Bool", "bit(9)": "UInt16",
    "timestamp(6)": "DateTime64(6, 'UTC')", "timestamp(2)": "DateTime64(6, 'UTC')", "near_date": "Date32",
    "int[]": "Array(Nullable(Int32))", "numeric(5, 1)[]": "Array(Nullable(Decimal(5, 1)))",
}  # fmt: skip


def parsed(text):
    return json.loads(text, parse_float=Decimal)


class Target:
    def binary(self, value):
        return b64decode(value)


class ClickHouse(Target):
    def __init__(self, url, table, kinds):
        self._url, self._table = url, table
        columns = []
        for name, kind in kinds.items():
            declared = CLICKHOUSE_TYPES.get(kind, "Array(Nullable(String))" if kind.endswith("[]") else "String")
            if "Array" in declared:
                # An array cannot be null, so the sink needs a default for it.
                columns.append(f"{name} {declared} DEFAULT []")
            else:
                columns.append(f"{name} {declared}" if name in ("id", "tag") else f"{name} Nullable({declared})")
        engine = "ReplacingMergeTree(version, is_deleted) ORDER BY (tag, id)"
        self._run(f"CREATE TABLE {table} ({', '.join(columns)}, version UInt64, is_deleted UInt8) ENGINE = {engine}")
        self.config = {"connector.class": "clickhouse-sink", "hostname": "127.0.0.1", "port": str(urlsplit(url).port), "ssl": "false"}
        self.config["topic2TableMap"] = f"{table}.public.t={table}"

    def _run(self, statement):
        return httpx.post(self._url, content=statement, timeout=60, verify=False).raise_for_status().content

    def rows(self):
        content = self._run(f"SELECT * FROM {self._table} FINAL SETTINGS output_format_json_quote_denormals = 1 FORMAT JSONEachRow")
        return [parsed(line.decode(errors="surrogateescape")) for line in content.split(b"\n") if line]

    def binary(self, value):
        return value.encode(errors="surrogateescape")


class RedisHashes(Target):
    def __init__(self, url, prefix):
        self._url, self._prefix = url, prefix
        self.config = {"connector.class": "redis-sink", "redis.uri": url, "redis.command": "HSET", "redis.key": prefix, **UNWRAP}

    def rows(self):
        with Redis.from_url(self._url, decode_responses=True, encoding_errors="surrogateescape") as client:
            return [client.hgetall(key) for key in client.keys(f"{self._prefix}:*")]

    binary = ClickHouse.binary


class Search(Target):
    def __init__(self, url, topic):
        self._index = f"{url}/{topic}"
        self.config = {"connector.class": "opensearch-sink", "connection.url": url, "behavior.on.null.values": "delete", **UNWRAP}
        self.config["read.timeout.ms"] = "60000"

    def rows(self):
        httpx.post(f"{self._index}/_refresh", timeout=60, verify=False)
        found = parsed(httpx.get(f"{self._index}/_search?size=1000", timeout=60, verify=False).text)
        return [hit["_source"] for hit in found.get("hits", {}).get("hits", ())]


class Webhook(Target):
    """It applies the change events that it receives."""

    def __init__(self):
        self._rows = {}
        self.config = {"connector.class": "http-sink", "behavior.on.null.values": "delete", "batching.enabled": "true"}

    def answer(self, asked):
        for event in map(parsed, asked.body.splitlines()):
            row = event["after"] or event["before"]
            self._rows[row["tag"], row["id"]] = event["after"]
        return Answer()

    def rows(self):
        return [row for row in list(self._rows.values()) if row]


class Postgres(Target):
    def __init__(self, database):
        self._database = database
        self.config = {
            "connector.class": "debezium-jdbc-sink", "connection.username": database.server.user, "collection.name.format": "t",
            "connection.url": f"jdbc:postgresql://127.0.0.1:{database.server.port}/{database.name}", "insert.mode": "upsert",
            "primary.key.mode": "record_key", "delete.enabled": "true",
        }  # fmt: skip
