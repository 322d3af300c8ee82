"""Another program writes its own keys, rows, columns and fields into each target, while the sinks copy, truncate, repair and migrate."""

from contextlib import closing
from functools import partial

import psycopg
import pyarrow as pa
import pytest

from tests.connect import clickhouse_engine
from tests.connect.copies.statement.oracle import OWN_WRITES, Session
from tests.connect.sinks.statement.administration import ADMINISTRATORS
from tests.connect.sinks.statement.comparison import running_targets
from tests.connect.sinks.statement.destinations import DATABASE
from tests.support import database_server, redis_server, search_node
from tests.support.polling import eventually, wait_until

pytestmark = [pytest.mark.timeout(1_800), pytest.mark.slow]

WAIT_S = 240
FOREIGN_ID = 900


class Neighbour:
    """It writes the copy `items`. `notes` returns the values of the column or field that it has added, by id."""

    def __init__(self, destination, administrator):
        self.destination, self.administrator = destination, administrator

    def rows(self):
        rows = [row for row in self.destination.rows("items") or () if "id" in row]
        return {int(row["id"]): row.get("name") for row in rows}

    def notes(self):
        return {int(row["id"]): row["note"] for row in self.destination.rows("items") if row.get("note")}

    def has_other_data(self):
        return True


class Relational(Neighbour):
    def insert(self, row_id):
        self.administrator.run(f"INSERT INTO items (id, name) VALUES ({row_id}, 'own')")

    def annotate(self):
        self.administrator.run("ALTER TABLE items ADD note text", "UPDATE items SET note = 'own' WHERE id = 1")


class Redis(Neighbour):
    def insert(self, row_id):
        self.destination.binary_client.hset(f"items:{row_id}", mapping={"id": row_id, "name": "own"})

    def annotate(self):
        client = self.destination.binary_client
        client.hset("items:1", "note", "own")
        client.hset("items:settings", "name", "own")
        client.set("items:next_invoice", 4711)
        client.rpush("items:901", "job")

    def has_other_data(self):
        return self.destination.binary_client.exists("items:settings", "items:next_invoice", "items:901") == 3


class Search(Neighbour):
    def insert(self, row_id):
        self.destination.http.put(f"/items/_doc/{row_id}", json={"id": row_id, "name": "own"}).raise_for_status()

    def annotate(self):
        self.destination.http.post("/items/_update/1", json={"doc": {"note": "own"}}).raise_for_status()


class ClickHouse(Neighbour):
    """A new version of a row has the default of an added column."""

    def _storage(self):
        return f"{DATABASE}.{self.administrator._storage('items')}"

    def insert(self, row_id):
        run, storage = self.administrator._run, self._storage()
        fields = [line.split("\t")[0] for line in run(f"DESCRIBE {storage}").splitlines()[:2]]
        run(f"INSERT INTO {storage} ({', '.join(fields)}, _version) SELECT {row_id}, 'own', max(_version) FROM {storage}")

    def annotate(self):
        self.administrator._run(f"ALTER TABLE {self._storage()} ADD COLUMN note String DEFAULT 'own'")

    def notes(self):
        return {1: self.administrator._run(f"SELECT any(note) FROM {self._storage()}")}


class Iceberg(Neighbour):
    """The sink does not write a table with an added column."""

    def insert(self, row_id):
        table = self.destination.catalog.load_table(("default", "items"))
        table.append(pa.Table.from_pylist([{"id": row_id, "name": "own"}], table.schema().as_arrow()))

    def annotate(self):
        pass

    def notes(self):
        return {1: "own"}


NEIGHBOURS = {"postgres": Relational, "mysql": Relational, "clickhouse": ClickHouse, "search": Search, "redis": Redis, "iceberg": Iceberg}


class Sinks:
    def __init__(self, services, destinations):
        self._worker = services.worker
        self.neighbours = {kind: NEIGHBOURS[kind](found, ADMINISTRATORS[kind](found)) for kind, found in destinations.items()}
        self.connectors = {name.partition("-sink-")[0].removeprefix("to_"): name for name in self._worker.request("GET", "/connectors")}

    def status(self, kind):
        return self._worker.request("GET", f"/connectors/{self.connectors[kind]}/copy")

    def await_rows(self, expected):
        for kind, neighbour in self.neighbours.items():
            try:
                eventually(neighbour.rows, expected, timeout_s=WAIT_S)
            except AssertionError as error:
                error.add_note(f"{kind}: {self.status(kind)}")
                raise

    def await_status(self, phase, problem=""):
        def summary(kind):
            status = self.status(kind)
            return kind, status["phase"], problem if problem in status["problem"] else status["problem"]

        for kind in self.neighbours:
            eventually(partial(summary, kind), (kind, phase, problem), timeout_s=WAIT_S)

    def run_job(self, job_kind):
        def is_done(kind, job_id):
            job = self.status(kind)["job"]
            return (job["id"], job["state"]) == (job_id, "done")

        for kind in self.neighbours:
            job_id = self._worker.request("POST", f"/connectors/{self.connectors[kind]}/copy/{job_kind}", {"tables": []})["id"]
            wait_until(partial(is_done, kind, job_id), f"the job of {kind}", timeout_s=WAIT_S)


def test_sinks_keep_what_a_neighbour_has_written(tmp_path):
    reasons = (*map(database_server.missing_reason, ("postgresql", "mariadb")), redis_server.missing_reason())
    if reason := next(filter(None, (*reasons, clickhouse_engine.missing_reason(), search_node.missing_reason())), None):
        pytest.skip(reason)
    with running_targets(tuple(NEIGHBOURS), tmp_path / "log") as (services, destinations):
        source_url = services.create_database("postgres", "shop")
        with closing(services.databases["postgres"].connect("shop")) as source, closing(Session(services, OWN_WRITES)) as session:
            source.execute("CREATE TABLE items (id int PRIMARY KEY, name text, price int)")
            source.execute("INSERT INTO items SELECT n, 'first', n FROM generate_series(1, 3) n")
            statements = [f"CREATE SOURCE shop FROM '{source_url}'"]
            for kind, destination in destinations.items():
                url = f"iceberg://{destination.catalog_file.parent}" if kind == "iceberg" else destination.url
                address = "" if kind == "iceberg" else f"127.0.0.1:{destination.port}"
                statements.append(f"CREATE SINK to_{kind} FROM shop.items INTO '{url.format(address=address)}'")
            for statement in statements:
                assert not isinstance(outcome := session.until_accepted(statement), psycopg.Error), outcome
            play(source, Sinks(services, destinations), services.worker)
    assert (tmp_path / "log").read_text().count("a sink repairs its copy automatically") >= len(NEIGHBOURS)


def play(source, sinks, worker):
    neighbours, foreign = sinks.neighbours.values(), {FOREIGN_ID: "own"}
    sinks.await_rows(dict.fromkeys((1, 2, 3), "first"))
    for neighbour in neighbours:
        neighbour.insert(FOREIGN_ID)
        neighbour.annotate()

    # Writes, and a migration that writes the hashes and documents again.
    source.execute("ALTER TABLE items DROP price")
    source.execute("DELETE FROM items WHERE id = 2; UPDATE items SET name = 'second'")
    sinks.await_rows({1: "second", 3: "second"} | foreign)
    for neighbour in neighbours:
        eventually(lambda found=neighbour.destination: any("price" in row for row in found.rows("items")), False, timeout_s=WAIT_S)

    # An automatic repair deletes the row that the topic has deleted.
    for neighbour in neighbours:
        neighbour.insert(2)
    sinks.run_job("verify")
    sinks.await_rows({1: "second", 3: "second"} | foreign)
    sinks.await_status("differs", "public.items: the target has 1 extra row that the topic has not deleted")
    for kind, neighbour in sinks.neighbours.items():
        assert neighbour.notes() == {1: "own"}, kind
        count = sinks.status(kind)["tables"][0]["repairs"]
        assert count >= 1, kind
        assert f'sink_repairs_total{{connector="{sinks.connectors[kind]}"}} {count}' in worker.http.get("/metrics").text

    source.execute("TRUNCATE items; INSERT INTO items VALUES (4, 'third')")
    sinks.await_rows({4: "third"} | foreign)

    # A user's repair deletes the extra row, and nothing that cannot be a row.
    sinks.run_job("repair")
    sinks.await_rows({4: "third"})
    sinks.await_status("streaming")

    # Another key would empty the copies.
    for neighbour in neighbours:
        neighbour.insert(FOREIGN_ID)
    source.execute("ALTER TABLE items ALTER id TYPE text")
    sinks.await_status("blocked", "which would destroy")
    sinks.await_rows({4: "third"} | foreign)
    assert all(neighbour.has_other_data() for neighbour in neighbours)
    for neighbour in neighbours:
        neighbour.destination.drop("items")
    sinks.await_rows({4: "third"})
    sinks.await_status("streaming")
