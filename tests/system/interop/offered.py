"""What programs may rely on of a release: commands with their flags, keys of what they print as JSON, settings, metrics.

Everything is asked of the release itself, as a user would.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from urllib.request import urlopen

from confluent_kafka import Consumer

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.config.resource_type import ResourceType
from tests.support.odradek_node import SOURCE
from tests.support.shell_line import output_of
from tests.system.interop.picture import described_settings
from tests.system.interop.rich_scenario import TRANSACTIONS_TOPIC, connected

SECONDS_MAX: Final = 60
FLAG: Final = re.compile(r"(?<![\w-])--?[a-z][a-z-]*")
METRIC: Final = re.compile(r"^# TYPE (\S+)", re.MULTILINE)
GROUP: Final = "members-are-there"
# Of a node that has been through the scenario.
PRINTING_JSON: Final = (
    "version",
    "storage info --data {data}",
    "log dump --records {records}",
    "log dump {metadata}",
    "group list",
    f"group describe {GROUP}",
    f"group members {GROUP}",
    "group reset-offsets readers-classic --topic codecs --to-earliest --dry-run",
    "group delete readers-classic --dry-run",
    "transaction list",
    "transaction describe {transactional_id}",
    f"transaction describe-producers --topic {TRANSACTIONS_TOPIC} --partition 0",
    "transaction find-hanging --broker-id 1",
)
PRINT_HELP_PAGES: Final = """
import contextlib, io, json, sys
from odradek.cli.main import main

pages = {}
for command in sys.argv[1:]:
    with contextlib.redirect_stdout(io.StringIO()) as page:
        if main([*command.split(), "--help"]) == 0:
            pages[command] = page.getvalue()
print(json.dumps(pages))
"""


def odradek(source: Path, *words: str) -> str | None:
    """What a command of the release prints; None if it does not know the command."""
    if source == SOURCE:
        return output_of(*words)
    done = subprocess.run(
        [sys.executable, "-m", "odradek.cli.main", *words],
        env=os.environ | {"PYTHONPATH": str(source), "COLUMNS": "200"},
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    assert done.returncode in (0, 2), f"{words}: {done.stderr}"
    return done.stdout if done.returncode == 0 else None


def flags_of_commands(source: Path, commands: Iterable[str]) -> dict[str, list[str]]:
    """By command, of those that there are."""
    environment = os.environ | {"PYTHONPATH": str(source), "COLUMNS": "200"}
    pages = json.loads(subprocess.check_output([sys.executable, "-c", PRINT_HELP_PAGES, *commands], env=environment))
    return {command: sorted(set(FLAG.findall(page))) for command, page in pages.items()}


def all_commands(entries: Mapping[str, Entry] = COMMANDS) -> Iterator[str]:
    """Of today, under each of their names."""
    for name, entry in entries.items():
        for word in (name, *entry.aliases):
            yield word
            yield from (f"{word} {below}" for below in all_commands(entry.verbs or {}))


def keys_of_output(source: Path, bootstrap: str, data: Path) -> dict[str, list[str]]:
    """By command, those of objects in objects behind a dot."""
    found = {}
    transactions = odradek(source, "transaction", "list", "-o", "json", "-b", bootstrap) or ""
    names = {
        "data": data,
        "records": min(data.glob("codecs-0/*.log")),
        "metadata": min(data.glob("__cluster_metadata-0/*.log")),
        "transactional_id": json.loads(transactions.splitlines()[0])["transactional_id"],
    }
    for command in PRINTING_JSON:
        cluster = ["-b", bootstrap] if command.startswith(("group", "transaction")) else []
        text = odradek(source, *command.format(**names).split(), "-o", "json", *cluster)
        assert text is not None, command
        found[command] = sorted({key for line in text.splitlines() for key in _keys(json.loads(line))})
    return found


def _keys(value: object) -> Iterator[str]:
    if isinstance(value, dict):
        for key, below in value.items():
            yield key
            yield from (f"{key}.{one}" for one in _keys(below))
    elif isinstance(value, list):
        for one in value:
            yield from _keys(one)


@contextmanager
def member(bootstrap: str, group: str, count: int, protocol: str = "classic") -> Iterator[None]:
    """Somebody is in the group, and has committed so many records of the topic with every codec."""
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest", "log_level": 0}
    )
    consumer.subscribe(["codecs"])
    try:
        messages = consumer.consume(count, timeout=SECONDS_MAX)
        assert len(messages) == count
        consumer.commit(asynchronous=False)
        yield
    finally:
        consumer.close()


def offered_by(source: Path, bootstrap: str, metrics_port: int, data: Path, commands: Iterable[str]) -> dict[str, dict[str, list[str]]]:
    """Everything, of a node that has been through the scenario."""
    client = connected(bootstrap)
    try:
        settings = {
            kind: sorted(config.name for config in described_settings(client, resource_type, name))
            for kind, resource_type, name in (("broker", ResourceType.BROKER, "1"), ("topic", ResourceType.TOPIC, "codecs"))
        }
    finally:
        client.close()
    with member(bootstrap, GROUP, 1):
        keys = keys_of_output(source, bootstrap, data)
    with urlopen(f"http://127.0.0.1:{metrics_port}/metrics", timeout=SECONDS_MAX) as page:
        metrics = sorted(set(METRIC.findall(page.read().decode())))
    return {
        "flags": flags_of_commands(source, commands),
        "keys": keys,
        "settings": settings,
        "metrics": {"node": metrics},
    }
