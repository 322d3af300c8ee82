"""Generated disaster drills with unchanged topic names, compared with a model that has only lists and sets.

A drill mixes writes, killed mirrors, deleted copies, other writers, failovers and failbacks. No cluster may ever have a record twice, a
mirror that has caught up has copied exactly what its target lacked, and a group never skips a record that both clusters have.
`python -m tests.mirror.test_drills COUNT [FIRST_SEED]` runs longer drills.
"""

import asyncio
import io
import json
import random
import socket
import sys
from contextlib import redirect_stderr, redirect_stdout, suppress
from dataclasses import replace

from odradek.base.identifiers import TopicPartition
from odradek.cli.main import main
from odradek.client import Admin, NewTopic, Producer
from odradek.mirror import running
from odradek.mirror.core.properties import read_plan
from odradek.mirror.lag import topic_lags
from odradek.mirror.running import FlowRun
from odradek.testing import Kafka
from tests.mirror.mirrored import SMALL
from tests.sampling import random_seed
from tests.support.polling import until

PARTITIONS = (0, 1)
STEPS, STEPS_OF_LONG_DRILLS = 25, 60
WEIGHTS = {"write": 6, "write_to_standby": 2, "kill": 2, "catch_up": 3, "consume": 3, "delete_copy": 1, "fail_over": 3}


class Side:
    """A cluster, and the values that it is known to have in each partition."""

    def __init__(self, alias, kafka):
        self.alias = alias
        self.kafka = kafka
        self.values = {index: [] for index in PARTITIONS}
        # The mirror that reads from this side.
        self.run = self.task = None

    def all_values(self):
        return {value for values in self.values.values() for value in values}


class Drill:
    def __init__(self, seed, east, west, dead_address):
        self.rng = random.Random(seed)
        self.topic, self.group = f"orders{seed}", f"billing{seed}"
        self.primary, self.standby = Side(f"east{seed}", east), Side(f"west{seed}", west)
        self.dead_address = dead_address
        self.count = 0
        self.consumed = set()
        # Records that the group may skip, because only the target had them at a failover.
        self.divergent = set()

    def properties(self, source, target, source_address=None):
        return {
            "clusters": f"{source.alias},{target.alias}",
            f"{source.alias}.bootstrap.servers": source_address or source.kafka.bootstrap,
            f"{target.alias}.bootstrap.servers": target.kafka.bootstrap,
            f"{source.alias}->{target.alias}.enabled": "true",
            "replication.policy.class": "IdentityReplicationPolicy",
            "topics": self.topic,
            "groups": self.group,
            "emit.heartbeats.enabled": "false",
            "heartbeats.replication.enabled": "false",
        }

    def flow(self, source, target):
        (flow,) = read_plan(self.properties(source, target)).flows
        return replace(flow, refresh_interval_ms=300, checkpoint_interval_ms=200)

    async def command(self, *words, is_source_lost=False):
        source, target = self.primary, self.standby
        properties = self.properties(source, target, self.dead_address if is_source_lost else None)
        if is_source_lost:
            properties[f"{source.alias}.default.api.timeout.ms"] = "200"
        clusters = [f"{side.alias}={properties[f'{side.alias}.bootstrap.servers']}" for side in (source, target)]
        settings = [word for name, value in properties.items() for word in ("--set", f"{name}={value}")]
        out, err = io.StringIO(), io.StringIO()
        with redirect_stdout(out), redirect_stderr(err):
            code = await asyncio.to_thread(main, ["mirror", *words, "--from", clusters[0], "--to", clusters[1], *settings])
        return code, out.getvalue(), err.getvalue()

    async def records(self, side):
        return await asyncio.to_thread(side.kafka.topic(self.topic).records)

    async def observe(self, side):
        """Whatever mirrors have added must be the other side's next missing records, in order."""
        other = self.standby if side is self.primary else self.primary
        records = await self.records(side)
        for index in PARTITIONS:
            found = [record.value for record in records if record.partition == index]
            assert len(found) == len(set(found)), f"{side.alias} has duplicates: {found}"
            known = set(side.values[index])
            assert [value for value in found if value in known] == side.values[index]
            copied = [value for value in found if value not in known]
            assert copied == [value for value in other.values[index] if value not in known][: len(copied)]
            side.values[index] = found
        return records

    async def ensure_topic(self, side):
        async with Admin(side.kafka.bootstrap) as admin:
            await admin.create_topics({self.topic: NewTopic(len(PARTITIONS))})

    async def produce(self, side):
        await self.ensure_topic(side)
        kind = self.rng.choice(("plain", "plain", "committed", "aborted"))
        settings = {} if kind == "plain" else {"transactional.id": f"shop-{self.topic}"}
        async with Producer(side.kafka.bootstrap, settings) as producer:
            if settings:
                producer.begin_transaction()
            for _ in range(self.rng.randint(1, 4)):
                self.count += 1
                index, value = self.rng.choice(PARTITIONS), b"%d" % self.count
                await producer.send(self.topic, value, partition=index)
                if kind != "aborted":
                    side.values[index].append(value)
            if settings:
                await (producer.commit_transaction() if kind == "committed" else producer.abort_transaction())
        # The markers of a transaction are written after its commit has returned.
        await until(lambda: self.records(side), accept=lambda found: side.all_values() <= {record.value for record in found})
        await self.observe(side)

    def start_mirror(self):
        if self.primary.task is None:
            self.primary.run = FlowRun(self.flow(self.primary, self.standby), random.Random(0))
            self.primary.task = asyncio.create_task(self.primary.run.run())

    async def stop_mirror(self, side):
        if side.task is not None:
            side.task.cancel()
            with suppress(asyncio.CancelledError):
                await side.task
            side.run = side.task = None

    # The steps

    async def write(self):
        await self.produce(self.primary)

    async def write_to_standby(self):
        await self.produce(self.standby)

    async def kill(self):
        self.start_mirror()
        await self.produce(self.primary)
        await asyncio.sleep(self.rng.uniform(0, 0.15))
        await self.stop_mirror(self.primary)

    async def catch_up(self):
        self.start_mirror()

        async def has_everything():
            assert not self.primary.task.done(), self.primary.task.exception()
            await self.observe(self.standby)
            return self.primary.all_values() <= self.standby.all_values()

        await until(has_everything)
        flow = self.flow(self.primary, self.standby)

        async def status_and_model():
            # The opposite mirror may be running too, and return the standby's own records.
            await self.observe(self.primary)
            (lag,) = await topic_lags(flow, 0)
            is_named = any(" has records " in problem for problem in lag.problems)
            return (lag.lag, is_named), (0, bool(self.standby.all_values() - self.primary.all_values()))

        await until(status_and_model, accept=lambda found: found[0] == found[1])

    async def consume(self):
        records = await self.observe(self.primary)
        async with Admin(self.primary.kafka.bootstrap) as admin:
            committed = (await admin.committed_offsets([self.group])).single()
            for index in PARTITIONS:
                partition = TopicPartition(self.topic, index)
                offset = committed[partition].offset if partition in committed else 0
                unread = [record for record in records if record.partition == index and record.offset >= offset]
                if taken := unread[: self.rng.randint(0, len(unread))]:
                    self.consumed.update(record.value for record in taken)
                    await admin.commit_offsets(self.group, {partition: taken[-1].offset + 1})

    async def delete_copy(self):
        # An old primary's topic is deleted as well, as when its cluster is rebuilt.
        async with Admin(self.standby.kafka.bootstrap) as admin:
            await admin.delete_topics([self.topic])
        self.standby.values = {index: [] for index in PARTITIONS}
        if self.primary.task is None and self.primary.all_values():
            (lag,) = await topic_lags(self.flow(self.primary, self.standby), 0)
            assert lag.lag >= len(self.primary.all_values())

    async def fail_over(self):
        old, new = self.primary, self.standby
        if self.rng.random() < 0.6:
            await self.catch_up()
        await self.ensure_topic(new)
        is_lost = self.rng.random() < 0.3
        code, out, err = await self.command("failover", "--all", "--force", "--yes", "-o", "json", is_source_lost=is_lost)
        assert code == 0 or "has read further" in err, err
        assert not is_lost or "part of a transaction" in err
        moved = {row["partition"]: row["new_offset"] for row in map(json.loads, out.splitlines())} if code == 0 else {}
        if old.task is not None:
            await until(lambda: old.run.metrics.is_failed_over)
        async with Admin(new.kafka.bootstrap) as admin:
            ends = await admin.log_end_offsets([TopicPartition(self.topic, index) for index in PARTITIONS])
            await until(lambda: admin.hanging_transactions(list(ends), older_than_ms=0, now_ms=1 << 60), accept=lambda found: not found)
        await self.check_group(moved, is_exact=not is_lost and "again" not in err)

        # The old primary's clients have not stopped, but its mirror must not deliver their records.
        before = new.all_values()
        if self.rng.random() < 0.5:
            await self.produce(old)
        await self.observe(new)
        assert new.all_values() == before
        self.primary, self.standby = new, old
        assert (await self.command("resume", "--yes"))[0] == 0

    async def check_group(self, moved, *, is_exact):
        originals, copies = await self.observe(self.primary), await self.observe(self.standby)
        self.divergent |= self.standby.all_values() - self.primary.all_values()
        async with Admin(self.primary.kafka.bootstrap) as admin:
            committed = {each.partition: found.offset for each, found in (await admin.committed_offsets([self.group])).single().items()}
        for index, offset in moved.items():
            skipped = {record.value for record in copies if record.partition == index and record.offset < offset}
            assert skipped <= self.consumed | self.divergent
            if is_exact:
                read = {record.value for record in originals if record.partition == index and record.offset < committed[index]}
                assert not read & set(self.standby.values[index]) - skipped

    async def run(self, step_count):
        await self.write()
        try:
            for step in [*self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=step_count), "catch_up", "fail_over", "catch_up"]:
                print(f"{self.primary.alias}: {step}", flush=True)
                await getattr(self, step)()
            await self.observe(self.primary)
        finally:
            await self.stop_mirror(self.primary)
            await self.stop_mirror(self.standby)


def drill(seed, step_count):
    print(f"seed {seed}", flush=True)
    # A port that is bound but does not listen stands for the lost cluster.
    with Kafka(SMALL) as east, Kafka(SMALL) as west, socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        asyncio.run(Drill(seed, east, west, f"127.0.0.1:{dead.getsockname()[1]}").run(step_count))


def test_generated_drill_agrees_with_the_model(monkeypatch):
    monkeypatch.setattr(running, "RESUME_CHECK_S", 0.1)
    drill(random_seed(), STEPS)


if __name__ == "__main__":
    running.RESUME_CHECK_S = 0.1
    first = int(sys.argv[2]) if len(sys.argv) > 2 else random.randrange(1 << 32)
    for number in range(first, first + int(sys.argv[1])):
        drill(number, STEPS_OF_LONG_DRILLS)
