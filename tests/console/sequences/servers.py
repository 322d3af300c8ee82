"""The servers of a search, and what the command line reports about them.

Each sequence has its own topics, group, connector, subject and views. In a step, `$` stands for the prefix of their names.
A *fact* is one entry of the command line's report, such as `("partitions", "$t1"): 2`.
"""

import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from unittest.mock import patch

from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.testing import Kafka
from tests.console.harness import chromium, console
from tests.support.shared_broker import NO_RETENTION
from tests.support.shell_line import output_of

TOPICS = "$t1", "$t2", "$t3", "$t4"
SETTINGS = "retention.ms", "cleanup.policy"
AREAS = "topics", "groups", "connectors", "schemas", "views"
CREATE_TOTAL = "CREATE MATERIALIZED VIEW $total AS SELECT count(*) AS n FROM $numbers;"


def schema_text(*names):
    return json.dumps({"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0} for name in names]})


def field_names(text):
    return tuple(field["name"] for field in json.loads(text)["fields"])


@contextmanager
def running_platform(home):
    with ExitStack() as stack:
        browser, kafka = stack.enter_context(chromium()), stack.enter_context(Kafka(NO_RETENTION))
        # The SQL server is last, because it would be restarted for each service that starts after it.
        urls = {"schema.registry.url": kafka.registry_url, "ksql.connect.url": kafka.connect_url, "ksql.server.url": kafka.sql_url}
        settings = "".join(f"{name} = {value}\n" for name, value in ({"bootstrap.servers": kafka.bootstrap} | urls).items())
        (home / "odradek").mkdir()
        (home / "odradek/contexts.properties").write_text(f"current = local\n[local]\n{settings}")
        stack.enter_context(patch.dict(os.environ, {"XDG_CONFIG_HOME": str(home), "ODRADEK_CONTEXT": "local"}))
        url = stack.enter_context(console(home))
        # Nothing listens on this port, so a sink with a password is rejected.
        closed = stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        threads = stack.enter_context(ThreadPoolExecutor(1))
        yield Platform(browser, f"{url}/c/local/", kafka.bootstrap, home, closed.getsockname()[1], threads)


class Platform:
    def __init__(self, browser, url, bootstrap, home, closed_port, threads):
        self.browser, self.url, self.bootstrap, self.home, self.closed_port = browser, url, bootstrap, home, closed_port
        self._threads = threads
        self._numbers = count(1)

    def command(self, *words):
        # Playwright occupies this thread's event loop.
        return self._threads.submit(output_of, *words).result()

    @contextmanager
    def resources(self):
        resources = Resources(self, f"q{next(self._numbers)}_")
        resources.create()
        try:
            yield resources
        finally:
            resources.delete()


class Resources:
    """Those of one sequence."""

    def __init__(self, platform, prefix):
        self._platform, self._prefix = platform, prefix

    def expand(self, text):
        return text.replace("$home", str(self._platform.home)).replace("$port", str(self._platform.closed_port)).replace("$", self._prefix)

    def contract(self, text):
        text = text.replace(str(self._platform.home), "$home").replace(f"127.0.0.1:{self._platform.closed_port}", "127.0.0.1:$port")
        return text.replace(self._prefix, "$")

    def run(self, *words):
        return self.contract(self._platform.command(*map(self.expand, words)))

    def rows(self, *words):
        return [json.loads(line) for line in self.run(*words, "-o", "json").splitlines()]

    def create(self):
        numbers = self.expand("$numbers")
        topics = {"$t1": NewTopic(2), "$t2": NewTopic(1, settings={"cleanup.policy": "compact"}), "$numbers": NewTopic(1)}
        with Admin(self._platform.bootstrap) as admin, Producer(self._platform.bootstrap) as producer:
            admin.create_topics({self.expand(name): topic for name, topic in topics.items()}).all()
            for number, color in enumerate(("red", "green", "dark  red", "blue")):
                producer.send(self.expand("$t1"), color, key=f"k{number}", partition=number % 2)
                producer.send(numbers, json.dumps({"n": number}))
            producer.flush()
            admin.commit_offsets(self.expand("$group"), {TopicPartition(numbers, 0): 2})
        self.configure_connector({})
        self.register("a")
        self.run("sql", "-e", f"{CREATE_TOTAL} CREATE VIEW $twice AS SELECT 2 * n AS n FROM $total;")

    def delete(self):
        """Idle views and connectors would slow the later sequences."""
        self.run("sql", "-e", "DROP MATERIALIZED VIEW IF EXISTS $total CASCADE; DROP VIEW IF EXISTS $low; DROP VIEW IF EXISTS $high;")
        if self.facts("connectors"):
            self.run("connect", "delete", "$out", "--yes")
        names = [name for kind, name, *_ in self.facts("topics") if kind == "partitions"]
        if names:
            self.run("topic", "delete", *names, "--yes")

    def _file(self, name, text):
        path = self._platform.home / name
        path.write_text(self.expand(text))
        return str(path)

    def configure_connector(self, changes):
        converters = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
        config = {"name": "$out", "connector.class": "FileStreamSink", "topics": "$numbers", "file": "$home/first", **converters}
        exists = any(row["connector"] == "$out" for row in self.rows("connect", "list"))
        current = self.rows("connect", "describe", "$out")[0] if exists else config
        self.run("connect", "create", self._file("connector.json", json.dumps(current | changes)))

    def register(self, *names):
        self.run("schema", "register", self._file("schema.avsc", schema_text(*names)), "--subject", "$subject")

    def produce(self, topic, value):
        self.run("produce", topic, self._file("value.txt", value), "--key", "outside")

    def facts(self, area):
        return dict(getattr(self, f"_{area}")())

    def _topics(self):
        counts = {row["topic"]: row["partitions"] for row in self.rows("topic", "list") if row["topic"] in TOPICS}
        if not counts:
            return
        records = self.rows("consume", *counts, "-e")
        for name, partition_count in counts.items():
            yield ("partitions", name), partition_count
            yield ("records", name), sorted((record["key"] or "null", record["value"]) for record in records if record["topic"] == name)
        for row in self.rows("config", "describe", "topic", *counts, "--all"):
            if row["setting"] in SETTINGS:
                yield ("setting", row["resource"].split()[-1], row["setting"]), row["value"]

    def _groups(self):
        if any(row["group"] == "$group" for row in self.rows("group", "list")):
            (group,) = self.rows("group", "describe", "$group")
            yield ("offset", "$group"), group["partitions"][0]["current_offset"]

    def _connectors(self):
        for row in self.rows("connect", "list"):
            if row["connector"] == "$out":
                (config,) = self.rows("connect", "describe", "$out")
                yield ("is paused", "$out"), row["state"] == "PAUSED"
                yield ("file", "$out"), config["file"]
                yield ("retry timeout", "$out"), config.get("errors.retry.timeout")

    def _schemas(self):
        for row in self.rows("schema", "list", "$subject"):
            yield ("latest version", "$subject"), row["latest"]
            yield ("fields", "$subject"), field_names(self.run("schema", "show", "$subject"))
            yield ("level", "$subject"), self.rows("schema", "compatibility", "$subject")[0]["level"]

    def _views(self):
        (listed,) = self.rows("sql", "-e", "SHOW VIEWS;")
        for name in (*(view["name"] for view in listed["views"]), *listed["plainViews"]):
            yield ("view", name), True
