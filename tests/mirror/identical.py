"""Flows that keep topic names, between two shared clusters. Each test has its own aliases, and so its own progress."""

import asyncio
import json
import secrets
import socket
from dataclasses import replace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin
from odradek.mirror.core.internal_records import place_key
from odradek.mirror.core.properties import read_plan
from odradek.testing import Kafka
from tests.mirror.mirrored import SMALL, WAIT_S, mirroring
from tests.support.polling import until
from tests.support.shell_line import run_line

ACCESS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
SHARE = {"share.coordinator.state.topic.num.partitions": 1}


@pytest.fixture(scope="module")
def clusters():
    with Kafka(SMALL | ACCESS | SHARE) as east, Kafka(SMALL | ACCESS | SHARE) as west:
        yield east, west


@pytest.fixture
def link(clusters):
    suffix = secrets.token_hex(3)
    return Link(*clusters, f"east{suffix}", f"west{suffix}", f"orders{suffix}")


class Link:
    """One direction between two clusters, which selects the topics that start with `topic`."""

    def __init__(self, source, target, source_alias, target_alias, topic, **settings):
        self.source, self.target, self.topic = source, target, topic
        self.aliases = source_alias, target_alias
        self.partition = TopicPartition(topic, 0)
        self.settings = {
            "replication.policy.class": "IdentityReplicationPolicy",
            "topics": f"{topic}.*",
            "emit.heartbeats.enabled": "false",
            "heartbeats.replication.enabled": "false",
            **settings,
        }

    def reversed(self, aliases=None):
        return Link(self.target, self.source, *(aliases or reversed(self.aliases)), self.topic)

    def flow(self, **changes):
        source, target = self.aliases
        addresses = {f"{source}.bootstrap.servers": self.source.bootstrap, f"{target}.bootstrap.servers": self.target.bootstrap}
        (flow,) = read_plan({"clusters": f"{source},{target}", f"{source}->{target}.enabled": "true"} | addresses | self.settings).flows
        return replace(flow, **{"refresh_interval_ms": 200, "checkpoint_interval_ms": 100} | changes)

    def command(self, words, *, is_source_lost=False):
        source, target = self.aliases
        # A port that is bound but does not listen stands for the lost cluster.
        with socket.socket() as dead:
            dead.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{dead.getsockname()[1]}" if is_source_lost else self.source.bootstrap
            settings = self.settings | ({f"{source}.default.api.timeout.ms": "200"} if is_source_lost else {})
            options = " ".join(f"--set '{name}={value}'" for name, value in settings.items())
            return run_line(f"odradek mirror {words} --from {source}={address} --to {target}={self.target.bootstrap} {options}")

    def status(self, *, is_source_lost=False):
        ran = self.command("status -o json", is_source_lost=is_source_lost)
        assert ran.code == (1 if is_source_lost else 0), ran
        return {row["topic"]: row for row in map(json.loads, ran.out.splitlines())}

    def mirror(self, condition, **changes):
        """Run the mirror until the condition holds for its metrics."""

        async def run():
            async with mirroring(self.flow(**changes)) as running:
                await until(lambda: asyncio.to_thread(condition, running.metrics))

        asyncio.run(run())

    def copy(self, count, topic=None):
        """Run the mirror until the copy has this many records, and return their values."""
        self.mirror(lambda metrics: metrics.is_up and len(values(self.target, topic or self.topic)) >= count)
        return values(self.target, topic or self.topic)

    def keep_only(self, *fields):
        """Rewrite the progress as MirrorMaker 2 or an earlier release stores it."""
        topic = self.target.topic(self.flow().places_topic)
        key = place_key(self.aliases[0], self.partition)
        stored = json.loads([record for record in topic.records() if record.key == key][-1].value)
        topic.send(json.dumps({name: stored[name] for name in fields}), key=key)


def write(kafka, topic, *texts):
    for text in texts:
        kafka.topic(topic).send(text)


def values(kafka, topic, at_least=0):
    return [record.value.decode("latin-1") for record in kafka.topic(topic).records(at_least=at_least, timeout_s=WAIT_S)]


def call(kafka, operation):
    async def run():
        async with Admin(kafka.bootstrap) as admin:
            return await operation(admin)

    return asyncio.run(run())


def logged(caplog, text):
    return [record for record in caplog.records if text in record.getMessage()]
