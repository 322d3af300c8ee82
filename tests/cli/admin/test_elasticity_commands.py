"""`broker cordon | uncordon | replace`, `cluster balance | moves` and replication factor changes, on a cluster in this process."""

import asyncio
import json
import os
import shlex
from dataclasses import replace

import pytest

from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition
from odradek.cli.commands import COMMANDS
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.client.admin import replica_mover
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import ReassignReplicas
from odradek.client.admin.replica_layout import replica_layout
from odradek.client.producer.producer import Producer
from odradek.config.resource_type import ResourceType
from odradek.reassignment import execution, operations
from odradek.storage.directories.log_directory import LogDirectory
from odradek.testing import kafka
from odradek.testing.kafka import KafkaCluster
from tests.cli.admin.test_drain import Operator
from tests.cli.admin.test_drain_failures import stop
from tests.support.polling import wait_until

MIB = 1 << 20


@pytest.fixture(scope="module")
def cluster():
    with KafkaCluster(3) as cluster:
        yield cluster


@pytest.fixture
def operator(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    operator = Operator(cluster.nodes[1].inner_address)
    yield operator
    operator(lambda admin: admin.delete_topics(["orders"]))
    for node in cluster.nodes.values():
        wait_until(lambda node=node: not Operator(node.inner_address).replicas("orders"))


@pytest.fixture
def run(operator, capsys):
    def run(*words, code=ExitCode.DONE):
        exit_code, printed = main([*words, "-b", operator.bootstrap]), capsys.readouterr()
        assert exit_code == code, printed.err
        return printed

    return run


def rows(printed):
    return [json.loads(line) for line in printed.out.splitlines()]


def fill(operator, topic, mebibytes_by_partition):
    async def write(_):
        async with Producer(operator.bootstrap) as producer:
            for partition, mebibytes in mebibytes_by_partition.items():
                for _ in range(2 * mebibytes):
                    await producer.send(topic, os.urandom(MIB // 2), partition=partition)

    operator(write)


def test_balance_elects_the_preferred_leader_unless_its_topic_is_excluded(operator, run):
    operator.create("orders", [1, 2, 3])
    first = TopicPartition("orders", 0)

    def awaited(replica_ids, leader_id):
        for broker in operator(lambda admin: admin.describe_topics([])).brokers.values():
            wait_until(
                lambda broker=broker: Operator(str(broker.address))(lambda admin: admin.describe_topics(["orders"])).partition(first),
                accept=lambda found: (found.replica_ids, found.leader_id) == (replica_ids, leader_id),
            )

    operator(lambda admin: admin.reassign_replicas({first: [2, 1, 3]})).all()
    awaited((2, 1, 3), 1)

    assert "orders" not in run("cluster", "balance", "--dry-run", "--exclude", "ord*").out
    run("cluster", "balance", "--yes")

    awaited((2, 1, 3), 2)


def test_balance_moves_by_size_and_shows_its_plan(operator, run):
    operator.create("orders", [1], [1], [1], [2], [2], [2], [3], [3], [3], settings={"min.insync.replicas": "1"})
    fill(operator, "orders", {0: 3, 1: 3, 2: 3})

    shown = run("cluster", "balance", "--dry-run", "--why", "--throttle", "1MB").out
    moved = rows(run("cluster", "balance", "--yes", "-o", "json"))

    assert "broker 1 has 9.0 MiB; the average is 3.0 MiB" in shown
    assert "9.0 MiB -> 3.0 MiB" in shown
    assert "partitions 4, to copy 6.0 MiB, about 7 s at 1 MB/s per broker" in shown
    assert set(moved[0]) == {"topic", "partition", "replicas", "new_replicas", "size_bytes", "reason"}
    wait_until(lambda: sorted(map(sorted, operator.replicas("orders")[:3])) == [[1], [2], [3]])
    assert "already balanced" in run("cluster", "balance", "--yes").err


def test_cordoned_broker_is_no_replacement_until_it_is_uncordoned(operator, run):
    operator.create("orders", [3], [3], [3])

    assert rows(run("broker", "cordon", "2", "--yes", "-o", "json")) == [{"broker": 2, "result": "cordoned"}]
    assert "cannot be the replacement" in run("broker", "replace", "3", "2", "--yes", code=ExitCode.REFUSED).err
    run("broker", "uncordon", "2", "--yes")
    run("broker", "replace", "3", "2", "--cordon", "--yes")

    assert operator.replicas("orders") == [{2}] * 3
    assert operator(replica_layout).brokers.cordoned == {3}
    run("broker", "uncordon", "3", "--yes")
    assert "broker 7 does not exist" in run("broker", "cordon", "7", "--yes", code=ExitCode.REFUSED).err


def test_commands_work_with_several_cordoned_brokers(operator, run):
    operator.create("orders", [2], [3], [3], [3], [1])
    run("topic", "alter", "orders", "--replication-factor", "2", "--wait", "--yes")
    run("broker", "cordon", "2", "3", "--yes")
    try:
        assert "no new replicas: 2" in run("broker", "drain", "3", "--yes", code=ExitCode.REFUSED).err
        assert "already balanced" in run("cluster", "balance", "--yes").err
        run("topic", "alter", "orders", "--replication-factor", "1", "--wait", "--yes")
        assert operator.replicas("orders") == [{1}] * 5
    finally:
        run("broker", "uncordon", "2", "3", "--yes")


def test_help_examples_run_and_replace_leaves_other_cordoned_brokers(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with KafkaCluster(5) as cluster:
        operator = Operator(cluster.nodes[1].inner_address)
        operator.create("orders", [3, 1], [4, 5])
        for verb in ("cordon", "uncordon", "replace", "drain"):
            for example in COMMANDS["broker"].verbs[verb].examples:
                assert main([*shlex.split(example)[1:], "-b", operator.bootstrap]) == ExitCode.DONE, (example, capsys.readouterr().err)
        assert operator.replicas("orders") == [{4, 1}, {4, 5}]

        for words in (("cordon", "4", "5"), ("replace", "5", "2")):
            assert main(["broker", *words, "--yes", "-b", operator.bootstrap]) == ExitCode.DONE, capsys.readouterr().err
        untouched, moved = operator.replicas("orders")
        assert untouched == {4, 1}
        assert moved in ({2, 1}, {2, 3})


@pytest.mark.parametrize("is_registered", [False, True])
def test_plan_waits_for_a_broker_that_is_joining(operator, run, monkeypatch, is_registered):
    operator.create("orders", [1], [2])
    describe = AdminClient.describe_cluster
    lagging_responses = iter(range(2))

    async def lagging(admin):
        listing = await describe(admin)
        if next(lagging_responses, None) is None:
            return listing
        brokers = {one: replace(broker, is_fenced=one == 3) for one, broker in listing.brokers.items() if is_registered or one != 3}
        return replace(listing, brokers=brokers)

    async def as_observer(admin, describe_quorum=AdminClient.describe_quorum):
        quorum = await describe_quorum(admin)
        return replace(quorum, observers={3: quorum.replica(3)})

    monkeypatch.setattr(AdminClient, "describe_cluster", lagging)
    monkeypatch.setattr(AdminClient, "describe_quorum", as_observer)

    run("topic", "alter", "orders", "--replication-factor", "3", "--wait", "--yes")

    assert operator.replicas("orders") == [{1, 2, 3}] * 2


def test_move_that_has_just_finished_is_not_taken_for_a_new_replication_factor(operator, monkeypatch):
    operator.create("orders", [2])
    describe = AdminClient.describe_topics
    lagging_responses = iter(range(2))

    async def lagging(admin, topics):
        described = await describe(admin, topics)
        if next(lagging_responses, None) is not None:
            partitions = described.topics["orders"].partitions
            partitions[0] = replace(partitions[0], replica_ids=(2, 1))
        return described

    monkeypatch.setattr(AdminClient, "describe_topics", lagging)
    finished = Move(TopicPartition("orders", 0), (1,), (2,))

    assert operator(lambda admin: replica_mover.move_replicas(admin, [finished], {}, lambda _: None)) == {}


def test_replication_factor_changes_with_throttle_and_concurrency(operator, run, monkeypatch):
    operator.create("orders", [1], [2], [3])
    submitted = []
    reassign = ReassignReplicas.__init__
    monkeypatch.setattr(
        ReassignReplicas, "__init__", lambda self, targets, **rest: submitted.append(len(targets)) or reassign(self, targets, **rest)
    )

    done = run("topic", "alter", "orders", "--replication-factor", "2", "--concurrency", "1", "--throttle", "9MB", "--yes", "-o", "json")

    assert rows(done) == [{"topic": "orders", "change": "2 replicas", "result": "done"}]
    assert [count for count in submitted if count] == [1, 1, 1]
    assert [len(one) for one in operator.replicas("orders")] == [2, 2, 2]
    assert operator.own_settings(ResourceType.TOPIC, "orders") == operator.own_settings(ResourceType.BROKER, "1") == {}
    assert "apply only to" in run("topic", "alter", "orders", "--partitions", "9", "--wait", "--yes", code=ExitCode.WRONG_USAGE).err


def test_plan_from_a_lagging_broker_does_not_raise_the_replication_factor(operator, monkeypatch):
    operator.create("orders", [1, 2])
    stale = Move(TopicPartition("orders", 0), (1, 2, 3), (2, 1, 3))

    async def sees_the_same_stale_list(*_):
        return {}

    monkeypatch.setattr(replica_mover, "_outdated", sees_the_same_stale_list)

    failed = operator(lambda admin: replica_mover.move_replicas(admin, [stale], {}, lambda _: None))

    assert "replication factor is changed from 2 to 3" in str(failed.get(stale.partition))
    assert operator.replicas("orders") == [{1, 2}]


def test_moves_are_listed_and_cancelled(cluster, operator, run):
    operator.create("orders", [1, 2])
    stop(cluster, 3)
    try:
        operator(lambda admin: admin.reassign_replicas({TopicPartition("orders", 0): [1, 3]})).all()
        wait_until(lambda: rows(run("cluster", "moves", "list", "-o", "json")))

        # Repeating a command resumes the move, also after one of its brokers has been cordoned.
        run("broker", "cordon", "1", "--yes")
        (ongoing,) = operator(replica_layout).ongoing
        resumed = operator(lambda admin: replica_mover.start_moves(admin, {ongoing.partition: ongoing}))
        run("broker", "uncordon", "1", "--yes")
        assert resumed == {}

        assert "waits for broker 3" in run("cluster", "moves", "list", "orders").out
        assert "would be cancelled" in run("cluster", "moves", "cancel", "--dry-run").out
        assert [(one["new_replicas"], one["state"]) for one in rows(run("cluster", "moves", "cancel", "--yes", "-o", "json"))] == [
            ([1, 3], "cancelled")
        ]
        wait_until(lambda: operator.replicas("orders") == [{1, 2}])
        assert "is down" in run("broker", "cordon", "3", "--yes", code=ExitCode.REFUSED).err
    finally:
        cluster.nodes[3].start()


@pytest.mark.parametrize(("ongoing", "factor", "expected"), [([1, 2, 3], 2, ({1, 2}, ())), ([1, 3], 3, ({1, 2, 3}, ()))])
def test_replication_factor_change_replaces_an_ongoing_reassignment(cluster, operator, run, monkeypatch, ongoing, factor, expected):
    operator.create("orders", [1, 2])
    partition = TopicPartition("orders", 0)
    stop(cluster, 3)
    try:
        operator(lambda admin: admin.reassign_replicas({partition: ongoing})).all()
        wait_until(lambda: operator.replicas("orders") == [{1, 2, 3}])
        # Broker 3 is down only so that the reassignment cannot finish.
        monkeypatch.setattr(operations, "highest_replication_factor", lambda *_: 3)

        run("topic", "alter", "orders", "--replication-factor", str(factor), "--yes")

        def state():
            found = operator(lambda admin: admin.reassignments()).get(partition)
            return operator.replicas("orders")[0], tuple(found.removing_ids) if found else ()

        wait_until(lambda: state() == expected)
    finally:
        cluster.nodes[3].start()
    wait_until(lambda: not operator(lambda admin: admin.describe_cluster()).brokers[3].is_fenced)


def test_balance_plans_again_when_a_target_dies(cluster, operator, run, monkeypatch):
    operator.create("orders", *[[1]] * 6)
    monkeypatch.setattr(replica_mover, "STALL_MS_MAX", 200)
    move_replicas = execution.move_replicas

    async def lose_target(admin, moves, *arguments, **options):
        monkeypatch.setattr(execution, "move_replicas", move_replicas)
        await asyncio.to_thread(stop, cluster, 3)
        (await admin.reassign_replicas({move.partition: move.after for move in moves})).all()
        return await move_replicas(admin, moves, *arguments, **options)

    monkeypatch.setattr(execution, "move_replicas", lose_target)
    try:
        assert "continuing with a new plan" in run("cluster", "balance", "--yes").err
        wait_until(lambda: sorted(map(sorted, operator.replicas("orders"))) == [[1]] * 3 + [[2]] * 3)
    finally:
        cluster.nodes[3].start()


def test_balance_moves_replicas_between_the_disks_of_a_broker(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(kafka, "_DATA", "/data,/more")
    with KafkaCluster(1) as cluster:
        operator = Operator(cluster.bootstrap)
        operator.create("orders", [1], [1], [1], [1])

        def held(path):
            return operator(lambda admin: admin.log_directories.describe([1])).single()[path].replicas

        wait_until(lambda: len(held("/data")) + len(held("/more")) == 4)
        fill(operator, "orders", {partition.partition: 2 for partition in held("/data")})
        monkeypatch.setattr(LogDirectory, "total_bytes", lambda self: 10 * MIB)
        monkeypatch.setattr(LogDirectory, "usable_bytes", lambda self: 5 * MIB if self.path == "/data" else 10 * MIB)

        assert main(["cluster", "balance", "--yes", "--throttle", "50MB", "-o", "json", "-b", cluster.bootstrap]) == ExitCode.DONE

        assert [(one["directory"], one["new_directory"]) for one in rows(capsys.readouterr())] == [("/data", "/more")]
        assert (len(held("/data")), len(held("/more"))) == (1, 3)
        assert operator.own_settings(ResourceType.BROKER, "1") == {}
