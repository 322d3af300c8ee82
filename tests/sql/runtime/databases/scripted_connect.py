"""A Connect worker whose source connectors publish the catalog that a test gives them, and no events."""

import asyncio
import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock
from urllib.parse import urlsplit

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.catalog import (
    ROW_KEY,
    CatalogColumn,
    CatalogProgress,
    CatalogSource,
    CatalogTable,
    SourcePhase,
    TableStatus,
    catalog_record,
)
from odradek.client import Admin, NewTopic, blocking
from odradek.sql.serving.reads import planning

# While a scripted worker runs, this stands for the present time, so that its sources stay fresh without reporting again.
FAR_FUTURE_MS = 1 << 45


def table(prefix, name, columns, key=("id",), schema="public", **fields):
    """`columns` has the Avro type of each column, or None if the events lack it."""
    row = {"type": "record", "name": "Value", "fields": [{"name": column, "type": kind} for column, kind in columns.items() if kind]}
    envelope = {"type": "record", "name": "Envelope", "fields": [{"name": "after", "type": ["null", row]}]}
    described = [CatalogColumn(column, column, str(kind), "" if kind else "It is generated.") for column, kind in columns.items()]
    fields = {"status": TableStatus.READY, "key": key or (ROW_KEY,), "value_schema": json.dumps(envelope), **fields}
    return CatalogTable(schema, name, f"{prefix}.{schema}.{name}", columns=tuple(described), **fields)


class ScriptedConnect:
    """`tables` is by topic prefix. `failures` has the status with which the next request of each method fails."""

    def __init__(self, bootstrap, producer):
        self._bootstrap, self._producer = bootstrap, producer
        self.tables, self.connectors, self.failures, self.problems = {}, {}, {}, []
        self.task = {"id": 0, "state": "RUNNING"}
        # Whether a new catalog starts with a progress record that never gets stale.
        self.reports_progress = True
        self._topics = set()

    def publish(self, prefix, *entries):
        tables = [entry.topic for entry in entries if isinstance(entry, CatalogTable)]
        if new := {f"{prefix}.catalog", f"{prefix}.transaction", *tables} - self._topics:
            asyncio.run(self._create(new))
            self._topics |= new
        if self.reports_progress and f"{prefix}.catalog" in new:
            entries = (CatalogProgress(SourcePhase.STREAMING, FAR_FUTURE_MS, complete_ms=FAR_FUTURE_MS), *entries)
        for key, value in map(catalog_record, entries):
            self._producer.send(f"{prefix}.catalog", value, key=key)
        self._producer.flush()

    async def _create(self, topics):
        async with Admin(self._bootstrap) as admin:
            (await admin.create_topics({topic: NewTopic(1, 1, {"cleanup.policy": "compact"}) for topic in topics})).all()

    def respond(self, method, path, query, body):
        if method in self.failures and "force=true" not in query:
            return self.failures.pop(method), {"message": f"it failed for {body}"}
        if path[-1] == "check":
            listed = [entry.collection for entry in self.tables.get(body["topic.prefix"], ())]
            return 200, {"problems": self.problems, "warnings": [], "tables": listed}
        name, action = path[1], (method, *path[2:])
        if action == ("PUT", "config"):
            self.connectors[name], prefix = body, body["topic.prefix"]
            if self.task["state"] == "RUNNING":
                self.publish(prefix, *self.tables.get(prefix, ()), CatalogSource(name, "postgresql", f"{prefix}.transaction"))
            return 200, {}
        if name not in self.connectors:
            return 404, {"message": "not found"}
        if method == "DELETE":
            prefix = self.connectors.pop(name)["topic.prefix"]
            self._topics = {topic for topic in self._topics if not topic.startswith(f"{prefix}.")}
            return 200, {"remaining": ["SELECT pg_drop_replication_slot('s');"] * ("force=true" in query)}
        responses = {
            "config": self.connectors[name],
            "status": {"connector": {"state": "RUNNING"}, "tasks": [self.task]},
            "applied": {"applied": True},
            "slot": {"wal_bytes": 4_096, "warnings": []},
        }
        return 200, responses.get(path[2], {})


def _far_future_as_present():
    not_later = CLOCK_STEPS._not_later

    def translate(timestamp_ms, now_ms, monotonic_ms):
        return now_ms if timestamp_ms == FAR_FUTURE_MS else not_later(timestamp_ms, now_ms, monotonic_ms)

    return mock.patch.object(CLOCK_STEPS, "_not_later", translate)


@contextmanager
def scripted_connect(bootstrap, worker_class=ScriptedConnect):
    """Scripted tables have few rows, but stand for large ones. So a scan of one uses DuckDB, and has all that the test has written."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            url, data = urlsplit(self.path), self.rfile.read(int(self.headers.get("content-length", 0)))
            status, response = worker.respond(self.command, url.path.split("/")[1:], url.query, json.loads(data or "null"))
            self.send_response(status)
            self.send_header("content-type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(response).encode())

        do_PUT = do_POST = do_DELETE = do_GET

        def log_message(self, *_):
            pass

    with (
        mock.patch.object(planning, "SMALL_TABLE_ROWS_MAX", -1),
        _far_future_as_present(),
        blocking.Producer(bootstrap) as producer,
        ThreadingHTTPServer(("127.0.0.1", 0), Handler) as http,
    ):
        worker = worker_class(bootstrap, producer)
        worker.url = f"http://127.0.0.1:{http.server_port}"
        threading.Thread(target=http.serve_forever, daemon=True).start()
        yield worker
        http.shutdown()
