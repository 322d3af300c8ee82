"""Turns the examples of a command table into command lines for a test cluster, so that no command needs an entry here to be compared.

`odradek cluster status -b 127.0.0.1:9093` becomes `cluster status --timeout=3s`, and runs in a folder whose current context is the cluster.
The folder also has the files that the examples name.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from tools.exit_codes.clusters import CONNECTOR, HOST, SCHEMA, SERVICES, Cluster, properties

NOT_COMPARED: Final = {
    "demo": "it starts its own cluster",
    "up": "it starts its own cluster",
}
# These replace the examples of a command, which would use a fixed port, or a library that opens its own sockets.
REPLACED_EXAMPLES: Final = {
    "backup run": ["backup run bucket"],
    "backup restore": ["backup restore bucket --data restored --yes", "backup restore bucket --topic orders --as orders-old --yes"],
    "backup list": ["backup list bucket"],
    "backup verify": ["backup verify bucket"],
    "follow": ["follow postgresql://app@{dead}/shop --password-file secret.txt"],
    "tier check": ["tier check --store file:///dev/null/missing"],
    "schema import": ["schema import schemas.log --yes"],
    "sql serve": ["sql serve"],
    "streams run": ["streams run word_count.py"],
    "worker run": ["worker run billing.py --until-caught-up"],
    "mirror run": ["mirror run mm2.properties"],
}
# Health checks and partial outages that no example shows.
FURTHER_EXAMPLES: Final = {
    "consume": ["consume orders -e", "consume customers -e"],
    "topic describe": ["topic describe customers", "topic describe orders missing"],
    "topic verify": ["topic verify customers"],
    "mirror status": ["mirror status lost-source.properties", "mirror status lost-target.properties"],
    "mirror failover": ["mirror failover --all --file lost-source.properties --dry-run"],
    "apply": ["apply platform --check"],
    "kafka-topics": ["kafka-topics --bootstrap-server {broker} --describe --unavailable-partitions"],
}
# These change what other commands report, such as the failed connector, so they start after those.
LATE_COMMANDS: Final = frozenset(
    {"registry", "sql serve", "streams run", "worker run", "mirror run", "topic create"}
    | {f"connect {verb}" for verb in ("run", "create", "pause", "resume", "restart")}
)
# The real services that a damaged cluster starts for a top-level command.
NEEDED_SERVICES: Final = {
    "schema": ("registry",),
    "connect": ("connect",),
    "sink": ("connect",),
    **dict.fromkeys(("sql", "doctor", "apply", "export"), tuple(SERVICES)),
}
_WORD_COUNT: Final = """
from odradek.streams import Streams

app = Streams("word-count", settings={"state.dir": "state"})
app.stream("orders", value=str).group_by(lambda line: line).count("word-counts").to("counts")
"""
_BILLING: Final = """
from odradek.worker import Worker

worker = Worker(print, "orders", group_id="invoicing")
"""
_SINK: Final = {"name": CONNECTOR, "config": {"connector.class": "FileStreamSink", "topics": "orders", "file": "sink.txt"}}
_SCHEMA_KEY: Final = {"keytype": "SCHEMA", "subject": "copies-value", "version": 1}
_SCHEMA_VALUE: Final = {"subject": "copies-value", "version": 1, "id": 9, "schema": SCHEMA}
_FILES: Final = {
    "schemas.log": f"{json.dumps(_SCHEMA_KEY)}\t{json.dumps(_SCHEMA_VALUE)}\n",
    "orders.ndjson": '{"id": 1}\n' * 4,
    "orders.txt": "first\n",
    "customers.csv": "id,name\n1,Anna\n",
    "secret.txt": "a-test-password\n",
    "order.avsc": SCHEMA,
    "order.proto": 'syntax = "proto3"; message Order { int64 id = 1; }',
    "schemas/orders-value.avsc": SCHEMA,
    "word_count.py": _WORD_COUNT,
    "billing.py": _BILLING,
    "pipeline.sql": "SHOW TOPICS;",
    "platform/topics.yaml": "topics: {orders: {partitions: 2}}",
    f"{CONNECTOR}.json": json.dumps(_SINK),
    "plan.json": json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [3]}]}),
    "offsets.json": json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 0}]}),
}
_CONTEXTS: Final = ("local", "production", "east", "west")
_URL_OPTIONS: Final = {"--registry": "registry", "--url": "connect", "--server": "sql"}


@dataclass(frozen=True)
class Line:
    """`example` is the text after `odradek`. `help` lists the options of the command."""

    command: str
    example: str
    help: str
    is_second_example: bool = False

    @property
    def top_level_command(self) -> str:
        return self.command.partition(" ")[0]

    @property
    def changes_the_cluster(self) -> bool:
        return "--yes" in self.example or "--execute" in self.example

    @property
    def order(self) -> tuple[bool, bool]:
        return self.changes_the_cluster, self.command in LATE_COMMANDS

    def prepare(self, folder: Path, cluster: Cluster, timeout_s: int) -> dict[str, Any]:
        """Fill the line's working directory, and return its entry in a job of the runner."""
        for name, text in (_FILES | _cluster_files(cluster, timeout_s)).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        if self.command == "export":
            shutil.rmtree(folder / "platform")
        if cluster.damaged_data is not None and re.search(r"\bdata\b|server\.properties", self.example):
            shutil.copytree(cluster.damaged_data, folder / "data")
        words = shlex.split(self._with_addresses(self.example, cluster))
        input_file = None
        if words[-2:-1] in (["<"], [">"]):
            *words, redirection, file = words
            input_file = file if redirection == "<" else None
        words += self._further_options(cluster, timeout_s)
        return {"folder": str(folder), "words": words, "input": input_file, "runs_alone": self.changes_the_cluster}

    def _with_addresses(self, text: str, cluster: Cluster) -> str:
        text = re.sub(r" (-b|--host|--port) (\S+:\d+|0\.0\.0\.0|\d+)(?!\S)", "", text)
        for option, service in _URL_OPTIONS.items():
            text = re.sub(rf"{option} http\S+", f"{option} http://{{{service}}}", text)
        text = re.sub(r"[\w.-]+:9092", "{broker}", text)
        text = re.sub(r"[\w.-]+:\d{4}\b", "{dead}", text)
        return text.format_map({name: cluster.address(name) for name in cluster.ports})

    def _further_options(self, cluster: Cluster, timeout_s: int) -> list[str]:
        options = []
        if "--timeout TIME" in self.help and "--timeout" not in self.example:
            options.append(f"--timeout={timeout_s}s")
        if "--port PORT" in self.help:
            options.append("--port=0")
        if "--command-config" in self.help:
            options += ["--command-config", "client.properties"]
        if self.command == "streams query":
            options.append(f"--url=http://{cluster.address('dead')}")
        return options


def lines_of(table: Iterable[Mapping[str, Any]]) -> Iterator[Line]:
    """`table` is the output of `runner.py table`. An example that needs a shell, or that shows another command, is skipped."""
    for command in table:
        name = command["name"]
        if name in NOT_COMPARED:
            continue
        own = [text.removeprefix("odradek ") for text in command["examples"] if text.startswith(f"odradek {name}")]
        examples = REPLACED_EXAMPLES.get(name, [text for text in own if not re.search(r"\$\(|&&| \| ", text)])
        if not examples:
            raise ValueError(f"`odradek {name}` has no example that runs without a shell; add one to REPLACED_EXAMPLES")
        for index, example in enumerate(examples):
            yield Line(name, example, command["help"], is_second_example=index > 0)
        for example in FURTHER_EXAMPLES.get(name, ()):
            yield Line(name, example, command["help"])


def _cluster_files(cluster: Cluster, timeout_s: int) -> dict[str, str]:
    timeouts = dict.fromkeys(("default.api.timeout.ms", "request.timeout.ms", "max.block.ms"), timeout_s * 1000)
    live = {"bootstrap.servers": cluster.address("broker"), **cluster.client_settings, **timeouts, "delivery.timeout.ms": timeout_s * 2000}
    lost = live | {"bootstrap.servers": cluster.address("dead")}
    urls = {"schema.registry.url": "registry", "ksql.connect.url": "connect", "ksql.server.url": "sql"}
    context = properties(live | {setting: f"http://{cluster.address(service)}" for setting, service in urls.items()})
    node = {
        "process.roles": "broker",
        "node.id": 3,
        "listeners": f"PLAINTEXT://{HOST}:0",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": cluster.address("dead"),
        "zookeeper.connect": cluster.address("dead"),
        "log.dirs": "data",
    }
    return {
        "odradek/contexts.properties": "current = local\n" + "".join(f"[{name}]\n{context}" for name in _CONTEXTS),
        "client.properties": properties(live),
        "server.properties": properties(node),
        "mm2.properties": _mirror_file(live, live),
        "lost-source.properties": _mirror_file(lost, live),
        "lost-target.properties": _mirror_file(live, lost),
    }


def _mirror_file(east: Mapping[str, object], west: Mapping[str, object]) -> str:
    flow = {"clusters": "east,west", "east->west.enabled": "true", "east->west.topics": "orders", "replication.factor": 1}
    clusters = {f"{alias}.{name}": value for alias, settings in (("east", east), ("west", west)) for name, value in settings.items()}
    return properties(flow | clusters)
