"""Circuits on secured servers, with a scripted source: what readers see, and what reaches the views' topics."""

import asyncio
import json
import shutil
import threading
from contextlib import contextmanager, suppress

import psycopg
import pytest

from odradek.client import NewTopic
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.blocking import Consumer
from odradek.sql import connect
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.engines.views.encoding import pack
from odradek.sql.errors import SqlError
from odradek.sql.runtime.circuits import circuit, publication, publisher, resting
from odradek.sql.runtime.circuits.view_work import ViewWork
from odradek.sql.runtime.running import circuit_runner, circuit_upkeep
from odradek.sql.runtime.server.services import Services
from tests.access.cluster import acl
from tests.access.sql_service import sql_service
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_versions import Bank
from tests.support.polling import TIMEOUT_S, eventually, wait_until

pytestmark = pytest.mark.timeout(600)

BALANCE = "SELECT (SELECT sum(cents) FROM @billed) AS billed, (SELECT sum(cents) FROM @itemized) AS itemized"


@pytest.fixture(scope="module", autouse=True)
def _quick_checks():
    with pytest.MonkeyPatch.context() as patch:
        for module in (publisher, publication, circuit_upkeep):
            patch.setattr(module, "CHECK_S", 0.3)
        patch.setattr(circuit, "REJOIN_WAIT_S", 0.2)
        patch.setattr(circuit_runner, "RESTART_WAIT_S", TIMEOUT_S)
        yield


class Books(Bank):
    """In a statement, @ starts the name of one of this test's views."""

    def __init__(self, platform):
        super().__init__(platform)
        self.number, self.notices = 1, []
        self.reconnect()
        self.run("CREATE MATERIALIZED VIEW @billed AS SELECT id, cents FROM invoices")
        self.run("CREATE MATERIALIZED VIEW @itemized AS SELECT id, cents FROM lines")
        self.run(f"CREATE MATERIALIZED VIEW @balance AS {BALANCE}; REFRESH MATERIALIZED VIEW @balance")

    def reconnect(self):
        self.client = self.connect()
        self.client.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))

    def run(self, text, client=None):
        self.notices.clear()
        cursor = (client or self.client).execute(text.replace("@", f"{self.name}_"))
        return cursor.fetchall() if cursor.description else None

    def commit(self, table=None, key=1):
        """Both tables change, unless one is named."""
        self.number += 1
        if table is None:
            self.send(*self.transaction(self.number))
            return
        event = self.events[table].record({"id": key, "cents": self.number}, transaction=(f"{self.number}:{self.number}", 1))
        self.send(event, self.transactions.record(f"{self.number}:{16 * self.number}", {f"public.{table}": 1}))

    def topic(self, view):
        return f"{self.name}_{view}".upper()

    def published(self, view):
        return [row for _, row in self.keyed_records(view)]

    def keyed_records(self, view):
        services = self.platform.engine.services

        async def read():
            partitions = await services.cluster.partitions([self.topic(view)])
            ends, records = await services.cluster.end_offsets(partitions), []
            async with services.cluster.new_consumer(extra={"isolation.level": "read_committed"}) as consumer:
                await consumer.assign(partitions)
                while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
                    records += await consumer.get_many(timeout_s=0.02)
            return records

        records = asyncio.run_coroutine_threadsafe(read(), services.loop).result(TIMEOUT_S)
        return [(record.key, record.value and tuple(json.loads(record.value).values())) for record in records]

    def refreshed(self, view, client=None):
        self.run(f"REFRESH MATERIALIZED VIEW @{view}", client)
        return self.published(view)

    def runner(self, view, engine=None):
        engine = engine or self.platform.engine
        return engine.queries.runners[engine.services.state.catalog.materializing(self.topic(view)).id]

    def listed(self, view):
        views = self.platform.service.run("admin", "SHOW VIEWS")[0]["views"]
        return next(listed for listed in views if listed["name"] == self.topic(view))

    @contextmanager
    def stopped_server(self):
        self.platform.running.close()
        try:
            yield
        finally:
            self.platform.start()
            self.reconnect()


@pytest.fixture
def books(platform):
    books = Books(platform)
    yield books
    platform.sql.execute(f"DROP SOURCE {books.name} CASCADE")


def test_stacked_views_publish_whole_transactions_and_skip_unchanged_inputs(books):
    assert books.listed("balance")["consistency"] == "TRANSACTION"
    for _ in range(5):
        books.commit()
    assert books.refreshed("balance")[-1] == (6, 6)
    assert all(billed == itemized for billed, itemized in books.published("balance"))

    work = books.runner("itemized").member.work
    processed_count, published = work.change_count, books.published("itemized")
    books.commit("invoices")
    eventually(lambda: books.published("balance")[-1], (7, 6))
    assert (work.change_count, books.refreshed("itemized")) == (processed_count, published)
    assert [topic for (topic, *_) in books.run("SHOW ALL TOPICS") if books.name.upper() in topic and topic.startswith("_")] == []


def test_statement_names_the_properties_and_settings_that_a_circuit_ignores(books):
    books.run("SET 'max.request.size' = '2000000'; CREATE MATERIALIZED VIEW @plain AS SELECT id FROM invoices")
    assert books.notices == [f"Created materialized view {books.topic('plain')}"]

    books.run("SET 'num.stream.threads' = '2'; SET 'commit.interval.ms' = '5000'")
    books.run("CREATE MATERIALIZED VIEW @tuned WITH (CONSISTENCY = 'EVENTUAL') AS SELECT id FROM @billed")
    assert books.notices[:-1] == [
        "A view of one source always shows whole transactions, although this one has CONSISTENCY = 'EVENTUAL'.",
        "These settings have no effect on a view of one source, which is not a Streams application: "
        "commit.interval.ms, num.stream.threads.",
    ]


def test_view_of_a_table_whose_copy_fails_does_not_call_itself_slow(books, monkeypatch):
    commit = TableWriter.commit

    def failing(self):
        if self.snapshot.source.name == f"{books.name}.lines".upper():
            raise SqlError("scripted")
        return commit(self)

    monkeypatch.setattr(TableWriter, "commit", failing)
    books.commit()
    wait_until(lambda: "cannot update its copy" in books.runner("balance").member.obstacle())


def test_call_that_does_not_return_detaches_only_its_view_and_the_readers_of_that(books, monkeypatch):
    may_return, advance, stuck = threading.Event(), ViewWork.advance, books.runner("itemized").member.work

    def blocking(self, *arguments):
        if self is stuck:
            may_return.wait(TIMEOUT_S)
        return advance(self, *arguments)

    monkeypatch.setattr(ViewWork, "advance", blocking)
    try:
        for number in (2, 3):
            books.commit()
            assert books.refreshed("billed")[-1] == (1, number)
        assert books.run("SELECT * FROM @balance") == [(1, 1)]
        assert "shows an earlier commit" in " ".join(books.notices)
        eventually(lambda: [bool(books.listed(view)["detached"]) for view in ("billed", "itemized", "balance")], [False, True, True])
    finally:
        may_return.set()

    assert books.refreshed("balance")[-1] == (3, 3)
    assert all(billed == itemized for billed, itemized in books.published("balance"))
    eventually(lambda: (books.run("SELECT * FROM @balance"), books.notices), ([(3, 3)], []))


def test_failed_view_says_so_and_recovers(books, monkeypatch):
    advance, failing = ViewWork.advance, books.runner("itemized").member.work

    def fail(self, *arguments):
        if self is failing:
            raise OSError("the disk is broken")
        return advance(self, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(ViewWork, "advance", fail)
        books.commit()
        assert books.refreshed("billed")[-1] == (1, 2)
        for statement in ("REFRESH MATERIALIZED VIEW @balance", "SELECT * FROM @balance"):
            with pytest.raises(psycopg.Error, match="the disk is broken"):
                books.run(statement)
    assert books.refreshed("balance") == [(1, 1), (2, 2)]


@pytest.mark.parametrize("loses_disk", [False, True])
def test_restart_publishes_only_the_difference_and_keeps_the_rows_of_a_paused_view(books, loses_disk):
    books.commit("invoices", key=2)
    books.run("REFRESH MATERIALIZED VIEW @balance; PAUSE @itemized")
    with books.stopped_server():
        books.commit("invoices", key=3)
        books.commit("lines")
        if loses_disk:
            shutil.rmtree(books.platform.folder / "state")

    assert books.refreshed("billed") == [(1, 1), (2, 2), (3, 3)]
    assert (books.run("SELECT * FROM @itemized"), books.run("SELECT * FROM @balance")) == ([(1, 1)], [(3, 1)])
    assert "paused" in " ".join(books.notices)
    books.run("RESUME @itemized")
    assert books.refreshed("balance") == [(1, 1), (3, 1), (6, 4)]


def test_read_fails_with_the_progress_while_a_restarted_server_recomputes_the_view(books, monkeypatch):
    may_return, advance = threading.Event(), ViewWork.advance

    def blocking(self, sink, *arguments):
        if sink.name == books.topic("itemized"):
            may_return.wait(TIMEOUT_S)
        return advance(self, sink, *arguments)

    monkeypatch.setattr(circuit_runner, "RESTART_WAIT_S", 0.2)
    try:
        with books.stopped_server():
            shutil.rmtree(books.platform.folder / "state")
            monkeypatch.setattr(ViewWork, "advance", blocking)
        assert books.refreshed("billed") == [(1, 1)]
        with pytest.raises(psycopg.Error, match=r"no rows on this server yet, because it is being computed.* 1 of the source's 3 views"):
            books.run("SELECT * FROM @itemized")
    finally:
        may_return.set()
    assert books.refreshed("balance") == [(1, 1)]


def test_paused_view_fails_instead_of_omitting_a_row_that_its_topic_has_in_another_format(books):
    books.run("PAUSE @itemized")
    with books.stopped_server():
        books.platform.producer.send(books.topic("itemized"), b"\xff", key=b'{"id":2}')
        books.platform.producer.flush()
        shutil.rmtree(books.platform.folder / "state")

    eventually(lambda: books.runner("itemized").has_failed, True)
    with pytest.raises(psycopg.Error, match="unreadable records for 1 keys"):
        books.run("SELECT * FROM @itemized")
    books.run("RESUME @itemized")

    def has_recovered():
        """Until the server has loaded the table, a retry reads the topic again."""
        with suppress(psycopg.Error):
            return books.refreshed("balance")[-1] == (1, 1)

    wait_until(has_recovered)
    assert books.run("SELECT * FROM @itemized") == [(1, 1)]


def test_topic_is_repaired_after_another_writer_and_after_its_deletion(books):
    topic, admin = books.topic("billed"), books.platform.cluster.admin
    books.platform.producer.send(topic, b'{"id":9,"cents":9}', key=b'{"id":9}')
    books.platform.producer.flush()
    eventually(lambda: books.published("billed"), [(1, 1), (9, 9), None])

    admin.delete_topics([topic]).all()
    eventually(lambda: books.listed("billed")["state"], "ERROR")
    books.commit()
    eventually(lambda: books.published("itemized")[-1], (1, 2))
    admin.create_topics({topic: NewTopic(1, 1)}).all()
    assert books.refreshed("billed") == [(1, 2)]


def test_wrong_or_oversized_result_is_held_until_it_is_right(books):
    books.run("CREATE MATERIALIZED VIEW @shares AS SELECT id, 6 / (cents - 2) AS share FROM @billed")
    books.run("CREATE MATERIALIZED VIEW @large AS SELECT id, repeat('x', CASE cents WHEN 2 THEN 2000000 ELSE 1 END) || cents FROM @billed")
    expected = {"shares": [(1, -6)], "large": [(1, "x1")]}
    assert {view: books.refreshed(view) for view in expected} == expected
    books.commit()
    assert {view: books.refreshed(view) for view in expected} == expected
    for view, problem in (("shares", "Expressions that failed"), ("large", "too large for a record")):
        with pytest.raises(psycopg.Error, match=problem):
            books.run(f"SELECT * FROM @{view}")

    books.commit()
    assert (books.refreshed("shares"), books.refreshed("large")) == ([(1, -6), (1, 6)], [(1, "x1"), (1, "x3")])
    assert books.run("SELECT * FROM @large") == [(1, "x3")]


def test_view_fails_with_advice_while_an_outdated_server_runs_it(books):
    runner, cluster = books.runner("billed"), books.platform.cluster
    group = runner.deployment.application_id
    with Consumer(settings=cluster.client("admin"), group_id=group) as earlier:
        earlier.subscribe(books.tables["invoices"].topic)
        wait_until(lambda: earlier.get_many(timeout_s=0.05) == [] and runner.has_failed)
        cluster.admin.create_topics({f"{group}-state-changelog": NewTopic(1, 1)}).all()
        books.commit()
        with pytest.raises(psycopg.Error, match=r"before 0\.7\.0 .* stop all such servers and upgrade them"):
            books.run("REFRESH MATERIALIZED VIEW @billed")
        assert books.published("billed") == [(1, 1)]
        assert f"{group}-state-changelog" in cluster.admin.describe_topics(None).topics

    eventually(lambda: books.published("billed"), [(1, 1), (1, 2)])
    wait_until(lambda: not runner.has_failed and not books.runner("itemized").has_failed)
    wait_until(lambda: f"{group}-state-changelog" not in cluster.admin.describe_topics(None).topics)
    assert group not in [listed.group_id for listed in cluster.admin.list_groups()]


def test_replacement_moves_a_view_and_its_readers_out_of_the_circuit_and_back(books, monkeypatch):
    # The scripted registry knows no owners.
    monkeypatch.setattr(Services, "formats_of", lambda self, *_: self.formats)
    books.run("CREATE TABLE @fees (id int PRIMARY KEY, fee int); INSERT INTO @fees VALUES (1, 10)")
    queries = (
        ("SELECT id, cents + 100 AS cents FROM invoices", "TRANSACTION", 100),
        ("SELECT i.id, cents + fee AS cents FROM invoices i JOIN @fees f ON f.id = i.id", "EVENTUAL", 10),
        ("SELECT id, cents FROM invoices", "TRANSACTION", 0),
    )
    for query, consistency, surcharge in queries:
        books.run(f"CREATE OR REPLACE MATERIALIZED VIEW @billed AS {query}; REFRESH MATERIALIZED VIEW @billed")
        books.commit()
        assert books.refreshed("balance")[-1] == (books.number + surcharge, books.number)
        assert books.run("SELECT * FROM @balance") == [(books.number + surcharge, books.number)]
        assert [books.listed(view)["consistency"] for view in ("billed", "balance")] == [consistency] * 2
    assert books.published("billed") == [(1, cents) for cents in (1, 101, 102, 12, 13, 3, 4)]

    books.run("ALTER MATERIALIZED VIEW @billed RENAME TO @charged")
    books.commit()
    assert books.refreshed("balance")[-1] == (5, 5)
    assert books.run("SELECT * FROM @charged") == [(1, 5)]
    books.run("DROP TABLE @fees")


def test_mixed_view_that_an_earlier_release_was_still_loading_is_rebuilt(books, monkeypatch):
    monkeypatch.setattr(Services, "formats_of", lambda self, *_: self.formats)
    books.run("CREATE TABLE @fees (id int PRIMARY KEY, fee int); INSERT INTO @fees VALUES (1, 10)")
    books.run("CREATE MATERIALIZED VIEW @mixed AS SELECT i.id, cents + fee AS cents FROM invoices i JOIN @fees f ON f.id = i.id")
    assert books.refreshed("mixed") == [(1, 11)]
    loading = books.runner("mixed").deployment

    # With this record, a reader of release 0.5 has reported that the first table's copy has the rows before offset 1.
    key = pack((loading.query.plan.view.fingerprint, 2, -2))
    books.platform.producer.send(f"{loading.application_id}-changes-repartition", pack([(0, 1, -1)]), key=key)
    books.platform.producer.flush()
    wait_until(lambda: books.platform.engine.services.state.catalog.materializing(books.topic("mixed")).id != loading.query.id)
    books.commit()
    assert books.refreshed("mixed") == [(1, 11), (1, 12)]
    books.run("DROP MATERIALIZED VIEW @mixed; DROP TABLE @fees")


def test_second_server_answers_reads_and_takes_over(books, tmp_path):
    platform = books.platform
    settings = {"ksql.schema.registry.url": platform.worker.url}
    with sql_service(platform.cluster, tmp_path, settings) as second, second.postgres("admin") as other:
        engines = (platform.engine, second.server.engine)
        wait_until(lambda: [len(books.runner("billed", engine).publication.servers) for engine in engines] == [2, 2])
        for client in (books.client, other):
            books.commit()
            assert books.refreshed("balance", client)[-1] == (books.number, books.number)
            assert books.run(f"SELECT * FROM @balance, {books.name}.lines", client) == [(books.number, books.number, 1, books.number)]
        with books.stopped_server():
            books.commit()
            books.run("REFRESH MATERIALIZED VIEW @balance", other)
    books.commit()
    assert books.refreshed("balance") == [(number, number) for number in range(1, 6)]


def test_two_servers_divide_the_circuits_and_each_answers_any_read(books, tmp_path, monkeypatch):
    monkeypatch.setattr(resting, "AWAKE_S", 0.5)
    monkeypatch.setattr(resting, "ROUND_S", 3_600)
    platform, others = books.platform, Books(books.platform)
    settings = {"ksql.schema.registry.url": platform.worker.url}
    with sql_service(platform.cluster, tmp_path, settings) as second, second.postgres("admin") as second_client:
        clients = {platform.engine: books.client, second.server.engine: second_client}

        def resting_engines(source):
            return [engine for engine in clients if all(source.runner(view, engine).member.is_resting for view in ("billed", "balance"))]

        wait_until(lambda: {*resting_engines(books), *resting_engines(others)} == clients.keys())
        (engine,) = resting_engines(books)
        runner, client = books.runner("balance", engine), clients[engine]
        processed_count = runner.member.work.change_count
        books.commit()
        committed_ms = wall_clock_ms()
        eventually(lambda: books.published("balance")[-1], (2, 2))
        wait_until(lambda: runner.circuit.front.version.position.transactions == runner.view_output.own_position.progress.transactions)
        assert runner.member.work.change_count == processed_count
        assert (runner.detachment(), runner.view.lag) == (None, 0)
        books.report(committed_ms)
        table_read = f"SELECT * FROM {books.name}.lines"
        wait_until(lambda: books.run(table_read, client) and runner.view.complete_ms == {books.name.upper(): committed_ms})
        assert runner.member.is_resting

        notices = []
        client.add_notice_handler(notices.append)
        assert books.run(f"SELECT * FROM @balance, {books.name}.lines", client) == [(2, 2, 1, 2)]

        wait_until(lambda: resting_engines(books) == [engine])
        books.commit()
        eventually(lambda: books.published("balance")[-1], (3, 3))
        books.run("BEGIN ISOLATION LEVEL REPEATABLE READ", client)
        assert books.run(f"SELECT sum(cents) FROM {books.name}.lines", client) == [(3,)]
        assert books.run("SELECT * FROM @balance", client) == [(3, 3)]
        books.run("COMMIT", client)
        assert notices == []
    others.commit()
    books.commit()
    assert (books.refreshed("balance")[-1], others.refreshed("balance")[-1]) == ((4, 4), (2, 2))
    platform.sql.execute(f"DROP SOURCE {others.name} CASCADE")


def test_view_is_suspended_while_its_owner_lacks_an_acl(books):
    cluster, service = books.platform.cluster, books.platform.service
    own, shared = acl("ann", "ALL", books.topic("own")), acl("ann", "READ", books.topic("billed"))
    cluster.add_user("ann", own, shared)
    service.wait_for_acls(cluster)
    with service.postgres("ann") as ann:
        books.run("CREATE MATERIALIZED VIEW @own AS SELECT id, cents FROM @billed; REFRESH MATERIALIZED VIEW @own", ann)
        cluster.set_acls("ann", own)
        service.wait_for_acls(cluster)
        books.commit()
        assert (books.refreshed("billed")[-1], books.published("own")) == ((1, 2), [(1, 1)])
        with pytest.raises(psycopg.Error, match=r"would be wrong or incomplete"):
            books.run("SELECT * FROM @own", ann)

        cluster.set_acls("ann", own, shared)
        eventually(lambda: books.published("own"), [(1, 1), (1, 2)])
        books.run("DROP MATERIALIZED VIEW @own", ann)


def test_embedded_engine_reads_a_view_with_an_owner_from_its_topic(books):
    cluster = books.platform.cluster
    settings = cluster.client("admin") | {"ksql.schema.registry.url": books.platform.worker.url}
    with connect(bootstrap=cluster.bootstrap, settings=settings, dialect="standard") as embedded:
        books.commit()
        embedded.execute(f"REFRESH MATERIALIZED VIEW {books.name}_balance")
        assert list(embedded.execute(f"SELECT * FROM {books.name}_balance")) == [(2, 2)]


def test_views_keep_publishing_after_the_clock_is_set_back(books, monkeypatch):
    """The broker has the earlier time already, and rejects a timestamp that is an hour ahead."""
    now_s = wall_clock_ms() // 1_000
    books.commit()
    books.run(f"CREATE MATERIALIZED VIEW @due AS SELECT count(*) FROM invoices WHERE to_timestamp({now_s} + 3600 + cents) > now()")
    (count,) = books.refreshed("due")[-1]
    assert count > 0
    with monkeypatch.context() as patch:
        patch.setattr(circuit, "wall_clock_ms", lambda: wall_clock_ms() + 7_200_000)
        eventually(lambda: books.published("due")[-1], (0,))
    books.commit()
    assert books.refreshed("balance")[-1] == books.run(BALANCE)[0]
    eventually(lambda: books.published("due")[-1], books.run("SELECT count(*) FROM invoices")[0])


def test_view_of_the_clock_advances_without_a_commit(books):
    (now_s,) = books.run("SELECT extract(epoch FROM now())::bigint")[0]
    query = f"SELECT count(*) FROM invoices WHERE to_timestamp({now_s} + 2 * cents) > now()"
    books.run(f"CREATE MATERIALIZED VIEW @due AS {query}; REFRESH MATERIALIZED VIEW @due")
    eventually(lambda: books.published("due")[-1], (0,))
