"""A start replays only the commands that the current definitions need."""

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from odradek.base.errors import StartRefused
from odradek.client import NewTopic, blocking
from odradek.services.core.usage import KEEPS_EVERYTHING
from odradek.sql import SqlError, connect
from odradek.sql.runtime.running.replacement import Replacement
from odradek.sql.runtime.server import command_summary, services
from odradek.sql.runtime.server.command_ledger import CommandLedger
from odradek.sql.runtime.server.command_summary import definitions_of, live_origins
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.runtime.server.state_comparison import are_alike
from odradek.sql.serving.rest.serving import ServerOptions, serving_sql
from odradek.sql.serving.sessions import engine
from odradek.testing import Kafka
from odradek.web.serving import ServerAddress
from tests.sampling import random_seed
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

STREAM = "CREATE STREAM sales (shop STRING, amount INT) WITH (KAFKA_TOPIC='sales', FORMAT='JSON', PARTITIONS=1)"
TOTALS = "SELECT shop, SUM(amount) AS total FROM sales GROUP BY shop"


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture
def start(broker, tmp_path, monkeypatch):
    """Starts a server of the test's service. It runs no queries, and writes a summary only in `save_summary`."""
    monkeypatch.setattr(command_summary, "SAVED_MIN", 1)
    monkeypatch.setattr(command_summary, "_SAVED_SHARE_MIN", 0)
    monkeypatch.setattr(engine, "_SUMMARY_SAVE_S", 1e6)
    monkeypatch.setattr(engine.PersistentQueries, "reconcile", lambda self: None)
    return lambda: sql_server(broker.bootstrap, tmp_path, {"ksql.service.id": tmp_path.name})


@pytest.fixture
def replayed(monkeypatch):
    """The statements that were replayed."""
    statements, replay = [], services.replay

    def counted(state, record, *arguments):
        statements.append(record.statement)
        return replay(state, record, *arguments)

    monkeypatch.setattr(services, "replay", counted)
    return statements


def save_summary(server):
    shared = server.engine.services
    asyncio.run_coroutine_threadsafe(shared.save_summary(), shared.loop).result(TIMEOUT_S)


def run(server, *statements):
    with connect(server.url) as sql:
        for statement in statements:
            sql.execute(statement)


def dropped_views(count):
    return [f"CREATE MATERIALIZED VIEW trial AS {TOTALS}", "DROP MATERIALIZED VIEW trial"] * count


def assert_same_state(server, other):
    first, second = server.engine.services, other.engine.services
    assert are_alike(definitions_of(first.state), definitions_of(second.state))
    assert (first.state.command_count, first.state.retired) == (second.state.command_count, second.state.retired)
    assert first.statuses == second.statuses


def test_start_replays_the_same_commands_after_ten_times_the_history(start, replayed):
    counts = []
    with start() as server:
        run(server, STREAM, f"CREATE MATERIALIZED VIEW kept AS {TOTALS}")
        for cycles in (1, 9):
            run(server, *dropped_views(cycles))
            save_summary(server)
            replayed.clear()
            with start() as other:
                counts.append(len(replayed))
                assert_same_state(server, other)

    # The third is the stream of the processing log.
    assert counts == [3, 3]


def test_servers_agree_on_the_commands_after_a_summary(start):
    insert = "INSERT INTO copies WITH (QUERY_ID='mine') SELECT * FROM sales"
    with start() as server:
        run(server, STREAM, STREAM.replace("sales", "copies"), insert, "TERMINATE mine", *dropped_views(1))
        save_summary(server)
        with start() as other:
            run(other, insert, *dropped_views(1))
            save_summary(other)
            run(server, "CREATE TYPE money AS INT")
            wait_until(lambda: other.engine.services.state.catalog.types)
            assert_same_state(server, other)
        with start() as third:
            assert_same_state(server, third)


def switch(server):
    """Complete the pending replacements, as their queries would."""
    shared = server.engine.services

    async def enter_phases():
        for deployment in list(shared.state.replacements.values()):
            replacement = Replacement(shared, server.engine.queries.runners, server.engine.queries.catch_up, deployment.query.id)
            for phase in ("CATCHING_UP", "SWITCHING", "LIVE"):
                await replacement._enter(phase, shared.state.deployments[deployment.query.id])

    asyncio.run_coroutine_threadsafe(enter_phases(), shared.loop).result(TIMEOUT_S)


def deploy(server, number):
    """Replace a stream, a derived stream, a view and its reader. One replacement is cancelled."""
    view = "CREATE OR REPLACE MATERIALIZED VIEW kept AS SELECT shop, SUM(amount + {}) AS total FROM sales GROUP BY shop"
    extras = "".join(f", extra{extra} INT" for extra in range(number + 1))
    run(server, STREAM.replace("CREATE", "CREATE OR REPLACE").replace("amount INT", f"amount INT{extras}"))
    run(server, f"CREATE OR REPLACE STREAM large AS SELECT shop FROM sales WHERE amount > {number % 3}", view.format(number))
    switch(server)
    run(server, f"CREATE OR REPLACE MATERIALIZED VIEW top AS SELECT shop, total FROM kept WHERE total > {number}")
    switch(server)
    run(server, view.format(-1), view.format(number), "PAUSE ALL", "RESUME ALL", "PAUSE top")
    run(server, "INSERT INTO copies WITH (QUERY_ID='mine') SELECT shop, amount FROM sales", "TERMINATE mine")


def test_start_replays_the_same_commands_after_more_deployments(start, replayed):
    counts = []
    with start() as server:
        run(server, STREAM, STREAM.replace("sales", "copies"))
        for numbers in (range(5), range(5, 14)):
            for number in numbers:
                deploy(server, number)
            save_summary(server)
            replayed.clear()
            with start() as other:
                counts.append(len(replayed))
                assert_same_state(server, other)

    assert counts[0] == counts[1]


def test_servers_agree_on_an_id_that_comes_up_again_after_a_failover(broker, start, monkeypatch):
    """A mirror's copy of the command topic has no transaction markers, so new commands get the numbers of earlier ones."""
    monkeypatch.setattr(command_summary, "RETIRED_MAX", 1)
    with start() as server:
        run(server, STREAM, *dropped_views(8))
        cluster, topic = server.engine.services.cluster, server.engine.services.commands.topic
        commands = asyncio.run_coroutine_threadsafe(cluster.all_records(topic), server.engine.services.loop).result(TIMEOUT_S)
    with blocking.Admin(broker.bootstrap) as admin:
        admin.delete_topics([topic]).all()
        admin.create_topics({topic: NewTopic(1, 1, KEEPS_EVERYTHING)}).all()
    with blocking.Producer(broker.bootstrap) as producer:
        for command in commands:
            producer.send(topic, command.value, key=command.key)
    with start() as server:
        run(server, "CREATE TYPE money AS INT")
        for _ in range(2):
            save_summary(server)
            run(server, f"CREATE MATERIALIZED VIEW trial AS {TOTALS}")
            with start() as other:
                assert are_alike(definitions_of(server.engine.services.state), definitions_of(other.engine.services.state))
            (deployment,) = server.engine.services.state.deployments.values()
            assert deployment.application_id.endswith(f"_{deployment.record.number}" * 2)
            run(server, "DROP MATERIALIZED VIEW trial")


def test_query_id_may_look_like_that_of_a_view_unless_the_view_has_existed(start, monkeypatch):
    monkeypatch.setattr(command_summary, "RETIRED_MAX", 1)
    insert = "INSERT INTO copies WITH (QUERY_ID='{}') SELECT * FROM sales"
    with start() as server:
        run(server, STREAM, STREAM.replace("sales", "copies"), insert.format("view_events_1"), "TERMINATE view_events_1", *dropped_views(2))
        save_summary(server)
        with start() as other:
            with pytest.raises(SqlError, match="reserved for the materialized view TRIAL"):
                run(other, insert.format("view_trial_10"))
            run(other, insert.format("view_events_1"))
            wait_until(lambda: server.engine.services.state.deployments)

            assert are_alike(definitions_of(server.engine.services.state), definitions_of(other.engine.services.state))


def test_summary_is_not_written_unless_a_check_passes(start, monkeypatch):
    with start() as server:
        run(server, STREAM, *dropped_views(1))
        monkeypatch.setattr(command_summary, "are_alike", lambda first, second: False)
        save_summary(server)
        shared = server.engine.services

        assert asyncio.run_coroutine_threadsafe(shared.summaries.load(), shared.loop).result(TIMEOUT_S) is None


def test_summary_of_another_release_is_ignored(start, replayed, monkeypatch):
    with start() as server:
        run(server, STREAM, *dropped_views(1))
        save_summary(server)
        monkeypatch.setattr(command_summary, "__version__", "99.0.0")
        replayed.clear()
        with start():
            assert len(replayed) == server.engine.services.state.command_count


def test_server_does_not_start_if_the_topic_is_replaced_after_its_summary(start, monkeypatch):
    apply_summary = services.Services._apply_summary

    async def outdated(self, summary):
        await apply_summary(self, summary)
        self._last_command = summary.last_offset, "a command of the former topic"

    with start() as server:
        run(server, STREAM, *dropped_views(1))
        save_summary(server)
    monkeypatch.setattr(services.Services, "_apply_summary", outdated)

    with pytest.raises(StartRefused, match="restored or replaced"), start():
        pass


def test_server_that_started_from_a_summary_follows_a_replaced_topic(broker, start):
    with start() as server:
        run(server, STREAM, *dropped_views(1))
        save_summary(server)
    with start() as server:
        shared = server.engine.services
        with blocking.Admin(broker.bootstrap) as admin:
            admin.delete_topics([shared.commands.topic]).all()
        with start() as other:
            run(other, *(f"CREATE TYPE type{number} AS INT" for number in range(5)))
            wait_until(lambda: len(shared.state.catalog.types) == 5)

            assert "SALES" not in shared.state.catalog.sources
            assert_same_state(server, other)


def random_statement(rng):
    name, other = (f"v{number}" for number in rng.sample(range(4), 2))
    parent = rng.choice(["sales", "sales", other])
    total, extra = f"SUM(amount + {rng.randrange(3)})", rng.choice(["", "", "", ", COUNT(*) AS extra"])
    return rng.choice(
        [
            f"CREATE MATERIALIZED VIEW {name} AS SELECT shop, SUM(amount) AS amount FROM {parent} GROUP BY shop",
            *[f"CREATE OR REPLACE MATERIALIZED VIEW {name} AS SELECT shop, {total} AS amount{extra} FROM {parent} GROUP BY shop"] * 5,
            f"CREATE OR REPLACE STREAM {name} AS SELECT shop, amount FROM sales WHERE amount > {rng.randrange(3)}",
            f"{rng.choice(['PAUSE', 'RESUME'])} {name}",
            f"CREATE OR REPLACE VIEW {name} AS SELECT shop, amount FROM {parent} WHERE amount > {rng.randrange(9)}",
            f"CREATE STREAM {name} AS SELECT shop, CAST(amount AS {rng.choice(['INT', 'money'])}) AS amount FROM {parent}",
            f"INSERT INTO {name} SELECT * FROM sales",
            f"CREATE INDEX by_amount ON {name} (amount)",
            f"ALTER {rng.choice(['MATERIALIZED VIEW', 'VIEW'])} {name} RENAME TO {other}",
            *(f"DROP {kind} {name} CASCADE" for kind in ("MATERIALIZED VIEW", "VIEW")),
            f"DROP STREAM {name} DELETE TOPIC CASCADE",
            rng.choice(["CREATE TYPE money AS INT", "DROP TYPE money", "DROP INDEX by_amount"]),
            f"{rng.choice(['PAUSE', 'RESUME', 'TERMINATE'])} ALL",
        ]
    )


def test_summary_of_a_random_history_passes_its_check(start, replayed):
    seed = random_seed()
    print("seed", seed)
    rng = random.Random(seed)
    with start() as server, connect(server.url) as sql:
        sql.execute(STREAM)
        run(server, *dropped_views(1))
        for number in range(250):
            try:
                sql.execute(random_statement(rng))
            except SqlError:
                continue
            if rng.random() < 0.5:
                switch(server)
            if number % 5 == 0:
                save_summary(server)
        save_summary(server)
        shared = server.engine.services
        assert asyncio.run_coroutine_threadsafe(shared.summaries.load(), shared.loop).result(TIMEOUT_S).all_before == 0
        replayed.clear()
        with start() as other:
            assert len(replayed) < shared.state.command_count
            assert_same_state(server, other)


def test_summary_that_fails_its_check_keeps_the_earlier_commands(start, replayed, monkeypatch):
    with start() as server:
        run(server, STREAM, f"CREATE MATERIALIZED VIEW kept AS {TOTALS}", "PAUSE ALL")
        with monkeypatch.context() as faulty:
            faulty.setattr(CommandLedger, "needed", lambda self, all_before, keeps_revisions: self.entries[:-1])
            save_summary(server)
        run(server, *dropped_views(2))
        save_summary(server)
        replayed.clear()
        with start() as other:
            assert len(replayed) == 4
            assert_same_state(server, other)


@pytest.mark.parametrize("fault", ["another history", "damage"])
def test_unusable_summary_is_ignored(broker, start, fault):
    with start() as server:
        run(server, STREAM, *dropped_views(1))
        save_summary(server)
        shared = server.engine.services
    if fault == "damage":
        with blocking.Producer(broker.bootstrap) as producer:
            producer.send(shared.summaries.topic, b"?", key=b"summary")
    else:
        with blocking.Admin(broker.bootstrap) as admin:
            admin.delete_topics([shared.commands.topic]).all()
    with start() as server:
        run(server, *(f"CREATE TYPE type{number} AS INT" for number in range(5)))
    with start() as other:
        assert_same_state(server, other)
        assert ("SALES" in other.engine.services.state.catalog.sources) == (fault == "damage")


def test_origins_of_deleted_topics_stay_where_their_records_can_be():
    origins = {"kept": {"between"}, "between": {"secret"}, "dropped": {"quoted", "gone"}}
    origins = {topic: frozenset(read) for topic, read in origins.items()}

    assert live_origins(origins, {"kept", "quoted"}, "log") == {"kept": {"between"}, "between": {"secret"}, "log": {"quoted"}}


def test_probes_respond_during_a_start_and_other_requests_wait(broker, tmp_path, monkeypatch):
    may_start, port = threading.Event(), free_port()

    async def slow_load(self, **options):
        await asyncio.to_thread(may_start.wait)

    async def serve(response):
        settings = SqlSettings({"bootstrap.servers": broker.bootstrap, "state.dir": str(tmp_path)})
        async with serving_sql(settings, ServerOptions(address=ServerAddress("127.0.0.1", port))):
            await asyncio.wrap_future(response)

    def status(path):
        transport = httpx.HTTPTransport(retries=8)
        with httpx.Client(transport=transport, trust_env=False, timeout=TIMEOUT_S) as client:
            return client.get(f"http://127.0.0.1:{port}{path}").status_code

    monkeypatch.setattr(services.PlanArchive, "load", slow_load)
    with ThreadPoolExecutor() as threads:
        info = threads.submit(status, "/info")
        serving = threads.submit(asyncio.run, serve(info))
        try:
            assert (status("/livez"), status("/readyz"), info.done()) == (200, 503, False)
        finally:
            may_start.set()
        assert info.result() == 200
        serving.result()
