"""An application with no options runs exactly once, and the start explains what the cluster must allow."""

import asyncio

import pytest

from odradek.client import NewTopic, OperationTimedOut, Producer, blocking
from odradek.streams import Streams, tumbling
from odradek.streams.errors import AccessDenied
from odradek.streams.query import LocalStore
from odradek.testing import Kafka
from tests.access.cluster import secured_cluster
from tests.streams.runtime.harness import DEFAULTS, Harness, in_loop, roles, warnings
from tests.support.polling import until
from tests.support.shell_line import run_line

WORDS = [f"w{number}" for number in range(12)]


async def failure_of(app, kind):
    with pytest.raises(kind) as failure:
        async with app.start() as instance:
            await instance.wait_until_running()
    return failure.value


@pytest.mark.parametrize("settings", [DEFAULTS, {"processing.guarantee": "at_least_once"}], ids=["default", "at-least-once"])
@in_loop
async def test_aborted_input_is_not_read(kafka, settings):
    await kafka.create()
    async with Producer(kafka.bootstrap, {"transactional.id": kafka.source}) as producer:
        producer.begin_transaction()
        await producer.send(kafka.source, "aborted")
        await producer.abort_transaction()
    await kafka.write(["paid"])
    app = kafka.app(settings)
    app.stream(kafka.source).to(kafka.sink)
    async with app.start():
        assert await kafka.values(1) == ["paid"]


@in_loop
async def test_default_instance_takes_over_the_state_of_a_running_at_least_once_instance(kafka):
    await kafka.create(2)
    async with kafka.word_count().start() as former:
        await kafka.write(WORDS)
        await kafka.counts(len(WORDS))
        async with kafka.word_count(DEFAULTS).start() as upgraded:

            async def shares_tasks():
                return "running" in (await roles(upgraded)).values()

            await until(shares_tasks)
            await kafka.write(WORDS)
            assert await kafka.counts(2 * len(WORDS)) == dict.fromkeys(WORDS, 2)
            await former.close()
            await kafka.write(WORDS)
            assert await kafka.counts(3 * len(WORDS)) == dict.fromkeys(WORDS, 3)


@in_loop
async def test_missing_output_topics_of_tables_are_compacted(kafka):
    await kafka.create()
    app, names = kafka.app(DEFAULTS), [f"{kind}.{kafka.name}" for kind in ("table", "mapped", "windows", "alerts")]
    grouped = app.stream(kafka.source).group_by_key()
    counts = grouped.count("counts")
    counts.to(names[0])
    counts.to(kafka.sink)
    counts.to_stream().map_values(str).to(names[1])
    grouped.windowed_by(tumbling(10, grace=0)).count("windows").to(names[2])
    counts.to_stream().filter(lambda count: count > 3).to(names[3])
    async with app.start() as instance, kafka.admin() as admin:
        await instance.wait_until_running()
        found = (await admin.topic_settings([*names, kafka.sink], ["cleanup.policy"])).done
    policies = {name: settings["cleanup.policy"].value for name, settings in found.items()}
    assert policies == {names[0]: "compact", names[1]: "compact", names[2]: "compact,delete", kafka.sink: "delete"}


def test_missing_acl_stops_the_start_and_the_printed_command_grants_it(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def application(settings=None):
        app = Streams("shop", cluster.client("anna") | {"state.dir": tmp_path / "state"} | (settings or {}))
        orders = app.stream("orders", value=str).join(app.table("names", value=str), lambda order, name: name)
        orders.group_by(lambda name: name, key=str, value=str).count("totals").to_stream().map_values(str).to("totals")
        return app

    async def count_order(app, total):
        async with app.start() as instance, Producer(None, cluster.client("admin")) as producer:
            await instance.wait_until_running()
            await producer.send("orders", "tea", key="1")

            async def is_counted():
                return await LocalStore(instance, "totals").get("Anna") == total

            await until(is_counted)
            assert await warnings(instance) == ""

    def follow_remedy(denial):
        assert denial.command in str(denial)
        ran = run_line(f"{denial.command} --yes")
        assert ran.code == 0, ran.err

    (tmp_path / "node").mkdir()
    with secured_cluster(tmp_path / "node") as cluster:
        cluster.admin.create_topics({"orders": NewTopic(1), "names": NewTopic(1, settings={"cleanup.policy": "compact"})}).all()
        with blocking.Producer(None, cluster.client("admin")) as producer:
            producer.send("names", "Anna", key="1").result()
        cluster.add_user("anna")
        options = " ".join(f"--set {name}={value}" for name, value in cluster.client("admin").items())
        assert run_line(f"odradek context add admin {options}").code == 0

        follow_remedy(asyncio.run(failure_of(application({"processing.guarantee": "at_least_once"}), AccessDenied)))
        asyncio.run(count_order(application({"processing.guarantee": "at_least_once", "commit.interval.ms": 100}), 1))

        denial = asyncio.run(failure_of(application(), AccessDenied))
        assert "TRANSACTIONAL_ID_AUTHORIZATION_FAILED" in denial.problem
        follow_remedy(denial)
        asyncio.run(count_order(application(), 2))


@in_loop
async def test_cluster_without_transactions_names_the_broker_settings(tmp_path):
    with Kafka({"transaction.state.log.replication.factor": 3}) as node:
        kafka = Harness(node.bootstrap, "shop", tmp_path)
        await kafka.create()
        app = kafka.word_count(DEFAULTS | {"max.block.ms": 300, "task.timeout.ms": 0})
        assert "transaction.state.log.replication.factor" in str(await failure_of(app, OperationTimedOut))
