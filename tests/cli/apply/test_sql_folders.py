"""The SQL part of `odradek apply` and `odradek export`."""

import json
import os
import random
import re
import uuid
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from odradek.apply import ApplyError, InvalidFolder
from odradek.apply.changes import Change, Plan
from odradek.apply.sql import plan_sql
from odradek.serde.registered_schema import Schema
from odradek.sql import connect
from odradek.testing import Kafka
from tests.cli.apply.sql_folders import sql_folder
from tests.registry.registry_server import RegistryServer
from tests.sampling import random_seed
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, FAST, sql_server
from tests.tiers import HAS_SLOW_TESTS

PAIRS = int(os.environ.get("SQL_FOLDER_PAIRS", 50 if HAS_SLOW_TESTS else 1))
EVENTS = "CREATE STREAM @events (k STRING KEY, n INT) WITH (KAFKA_TOPIC='@in', VALUE_FORMAT='JSON', PARTITIONS=1);\n"
TOTALS = "CREATE MATERIALIZED VIEW @totals AS SELECT k, SUM(n) AS total FROM @events GROUP BY k;\n"
COPY = "CREATE STREAM @copy AS SELECT * FROM @events;\n"
ROWS = "INSERT INTO @events VALUES ('a', 1), ('a', 2), ('b', 5);"


class Site:
    """A separate catalog. `@` stands for the prefix of its names, in both directions."""

    def __init__(self, prefix, connection):
        self.prefix, self.connection = prefix, connection

    def general(self, text):
        return text.replace(self.prefix, "@").replace(self.prefix.lower(), "@")

    def run(self, text):
        return self.connection.execute(text.replace("@", self.prefix))

    def plan(self, files, *, prune=True, prefixes=None, topics=None, schemas=None, configs=None, earlier=()):
        files, plan = {"a.sql": files} if isinstance(files, str) else files, Plan(list(earlier))
        texts = {Path(name): text.replace("@", self.prefix) for name, text in files.items()}
        scope = {"prefixes": prefixes or [self.prefix.lower()], "prune": prune, "configs": configs or {}}
        self.footprint = plan_sql(plan, self.connection, texts, topics=topics or {}, schemas=schemas or {}, **scope)
        return plan

    def problems(self, files, **options):
        plan = self.plan(files, **options)
        assert not plan.changes
        return self.general("\n".join(f"{one.what} {one.why} {one.help_line}" for one in plan.problems))

    def apply(self, files, **options):
        plan = self.plan(files, **options)
        assert not plan.problems
        for change in plan.changes:
            change.run()
        assert self.problems(files, **options) == ""
        return [self.general(f"{one.action} {one.name}") for one in plan.changes]

    def export(self):
        return {name: self.general(text) for name, text in self.connection.backend.export_folder().files.items()}

    def contents(self):
        """What SHOW, DESCRIBE and SELECT report. They share no code with the comparison."""
        found = {what: sorted(self.run(f"SHOW {what}")) for what in ("TYPES", "STREAMS", "TABLES")}
        found["indexes"] = sorted(row[:3] for row in self.run("SHOW INDEXES"))
        views = [row[0] for row in self.run("SHOW VIEWS")]
        for name in sorted([*views, *(row[0] for row in found["STREAMS"] + found["TABLES"])]):
            found[name] = self.run(f"DESCRIBE {name}").fetchall(), name in views and sorted(self.run(f"SELECT * FROM {name}"))
        for query in self.run("SHOW QUERIES EXTENDED").entity["queryDescriptions"]:
            select = " ".join(query["statementText"].upper().split()).partition("SELECT")[2]
            found[f"query of {query['sinks']}"] = select, query["overriddenProperties"]
        return {self.general(name): self.general(str(value)) for name, value in found.items()}


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture
def new_site(broker, tmp_path):
    with ExitStack() as stack:

        def create(settings=None, *, has_server=False):
            prefix = f"S{uuid.uuid4().hex[:8].upper()}_"
            settings = {**FAST, "auto.offset.reset": None, "ksql.service.id": prefix, "state.dir": str(tmp_path), **(settings or {})}
            if has_server:
                return Site(prefix, connect(stack.enter_context(sql_server(broker.bootstrap, tmp_path, settings)).url))
            return Site(prefix, stack.enter_context(connect(bootstrap=broker.bootstrap, settings=settings)))

        yield create


@pytest.fixture
def site(new_site):
    return new_site()


def test_a_server_creates_replaces_and_prunes_in_dependency_order(new_site):
    site, index = new_site(has_server=True), "CREATE INDEX ON @totals (total);"
    assert site.apply({"a.sql": index + TOTALS, "b.sql": EVENTS}) == ["create @events", "create @totals", "create @totals_total_idx"]
    assert site.apply(EVENTS + index + TOTALS.lower().replace("create", "create -- it\n or replace")) == []
    assert site.apply(site.export(), prefixes=[""]) == []
    site.run(ROWS)

    changed = EVENTS + TOTALS.replace("SUM(n) AS total", "MAX(n) AS largest")
    assert site.general(site.plan(changed).changes[1].costs[0]) == "backfills from up to 3 records of @in"
    assert site.apply(changed) == ["delete @totals_total_idx", "update @totals"]
    assert sorted(site.run("SELECT * FROM @totals")) == [("a", 2), ("b", 5)]
    assert site.footprint.owns(f"{site.prefix}TOTALS")
    assert site.footprint.readers[f"{site.prefix}in"] == [f"{site.prefix.lower()}events", f"{site.prefix.lower()}totals"]

    assert site.apply("", prune=False) == site.apply("", prefixes=["other"]) == []
    assert len(site.plan("", prune=False).notes) == 2
    assert [one.loses_records for one in site.plan("").changes] == [True, False]
    assert site.apply("", prefixes=[""]) == ["delete @totals", "delete @events"]


def test_invalid_folders_are_rejected_with_file_and_line(site):
    cases = {
        ROWS: "a.sql:2: A folder cannot have",
        "DROP STREAM @events;": "a.sql:2: A folder cannot have",
        "CREATE VIEW v AS\nSELEC 1;": "a.sql:3: ",
        "SET 'ksql.dialekt' = 'standard';": "a.sql:2: .*ksql.dialect",
        EVENTS: "a.sql:2: @events is already defined at a.sql:1",
        "CREATE VIEW v AS SELECT * FROM w;\nCREATE VIEW w AS SELECT * FROM v;": r"read each other: .*w \(a.sql:3\)",
        "CREATE TYPE t AS ARRAY<t>;": "a.sql:2: Cannot resolve unknown type",
        TOTALS.replace("SUM(n)", "\nSUM(m)") + "CREATE INDEX ON @totals (total);": r"^a.sql:3: .*\bm\b.*$",
        COPY.replace(" AS", " WITH (REPLICAS=3) AS"): "needs 3 brokers",
    }
    for text, expected in cases.items():
        assert re.search(expected, site.problems(EVENTS + text))
        assert isinstance(site.plan(EVENTS + text).problems[0], InvalidFolder)
    assert site.prefix not in str(site.run("SHOW ALL TOPICS").fetchall())


def test_settings_apply_to_the_rest_of_their_file(site):
    standard = "SET 'ksql.dialect' = 'standard'; CREATE VIEW @a AS SELECT $$it's;$$ AS t; UNSET 'ksql.dialect';"
    files = {"a.sql": standard + "CREATE VIEW @b AS SELECT 1 AS n; SET 'ksql.dialect' = 'standard';", "b.sql": EVENTS + TOTALS}
    files["a.sql"] += "CREATE TYPE @times AS timestamp[];"
    site.apply(files)

    assert ["standard" in text for _, text in sorted(site.export().items())] == [True, False, False, False, False]
    assert site.apply(files | {"b.sql": f"SET 'ksql.arithmetic' = 'ksqldb'; {EVENTS}{TOTALS}"}) == ["update @totals"]


def test_changes_that_need_a_new_object_are_rejected(site):
    own_topic = TOTALS.replace(" AS SELECT", " WITH (KAFKA_TOPIC='@own') AS SELECT")
    site.apply(EVENTS + own_topic)

    assert "would keep its current KAFKA_TOPIC" in site.problems(EVENTS + TOTALS)
    assert "cannot change its kind" in site.problems(EVENTS + own_topic.replace("MATERIALIZED VIEW", "TABLE"))
    assert "give it a new name" in site.problems(EVENTS.replace("INT", "DOUBLE") + own_topic)
    assert "@events is not in the folder, but cannot be pruned" in site.problems(own_topic)
    assert "still declares that topic" in site.problems(EVENTS, topics={f"{site.prefix}own": 1})


def test_an_interrupted_replacement_is_finished_or_cancelled(site):
    doubled = TOTALS.replace("SUM(n)", "SUM(2 * n)")
    site.apply(EVENTS + TOTALS)
    site.run(ROWS)
    for wanted, total in ((TOTALS, 3), (doubled, 6)):
        # An embedded engine runs the replacement only on demand.
        site.run(doubled.replace("CREATE", "CREATE OR REPLACE"))
        assert site.apply(EVENTS + wanted) == ["update @totals"]
        assert site.run("SELECT total FROM @totals WHERE k = 'a'").fetchall() == [(total,)]


def test_a_new_column_reaches_the_queries_with_a_star_after_an_interruption(site):
    table = "CREATE TABLE @t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='@cdc', PARTITIONS=1, FORMAT='JSON', ENVELOPE='DEBEZIUM');"
    folder = EVENTS + table + COPY + TOTALS + "CREATE MATERIALIZED VIEW @all AS SELECT * FROM @t;"
    site.apply(folder)
    folder = folder.replace("n INT", "n INT, m INT")
    for change in site.plan(folder).changes[:2]:
        change.run()

    assert site.apply(folder) == ["update @copy", "update @all"]
    assert site.run("SELECT * FROM @all").names == ["ID", "N", "M"]


def test_a_sink_is_pruned_with_its_topic_and_a_leftover_topic_is_rejected(site):
    site.run(EVENTS + ROWS)
    site.apply(EVENTS + COPY)
    eventually(lambda: len(site.run("SELECT * FROM @copy").fetchall()), 3)

    assert [one.loses_records for one in site.plan(EVENTS).changes] == [True]
    renamed = EVENTS + "CREATE STREAM @other WITH (KAFKA_TOPIC='@COPY') AS SELECT * FROM @events;"
    assert [one.action for one in site.plan(renamed).changes] == ["delete", "create"]
    assert "already has records" in site.problems(renamed, prune=False)
    site.apply(EVENTS, topics={f"{site.prefix}COPY": 1})
    assert "already has records" in site.problems(EVENTS + COPY)


def test_a_view_loses_records_when_its_source_has_lost_some(site, broker):
    site.run(EVENTS + ROWS + TOTALS + "REFRESH MATERIALIZED VIEW @totals")
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for future in admin.delete_records([TopicPartition(f"{site.prefix}in", 0, 1)]).values():
        future.result()
    changed = EVENTS + TOTALS.replace("SUM(n)", "SUM(2 * n)")

    assert "FORCE = TRUE" in site.problems(changed)
    for folder in (EVENTS, changed.replace(" AS SELECT", " WITH (FORCE = TRUE) AS SELECT")):
        assert [one.loses_records for one in site.plan(folder).changes] == [True]


def test_a_replacement_is_rejected_if_the_same_plan_removes_its_input(site):
    site.run(EVENTS + ROWS + TOTALS)
    topic, changed = f"{site.prefix}in", EVENTS + TOTALS.replace("SUM(n)", "SUM(2 * n)")

    assert "is compacted" in site.problems(changed, topics={topic: 1}, configs={topic: {"cleanup.policy": "compact, delete"}})
    (problem,) = site.plan(changed, earlier=[Change("update", "topic", topic, list, loses_records=True)]).problems
    assert "could lose results" in problem.what


def test_a_sink_topic_is_compared_with_its_statement(site, broker):
    folder, topic = EVENTS + TOTALS + COPY.replace(" AS", " WITH (RETENTION_MS=1000) AS"), f"{site.prefix}COPY"
    site.apply(folder)
    longer, admin = folder.replace("1000", "2000"), AdminClient({"bootstrap.servers": broker.bootstrap})
    assert "declare it under `topics`" in site.problems(longer)
    assert site.problems(longer, topics={topic: 1}, configs={topic: {"retention.ms": "2000"}}) == ""

    policy = ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET)
    view_topic = ConfigResource("topic", f"{site.prefix}TOTALS", incremental_configs=[policy])
    admin.incremental_alter_configs([view_topic])[view_topic].result()
    admin.delete_topics([topic])[topic].result()
    eventually(lambda: [type(problem) for problem in site.plan(folder).problems], [ApplyError, ApplyError])
    assert re.search("needs cleanup.policy=compact.*\n.*@COPY of @copy was deleted", site.problems(folder))


def test_a_topic_cannot_grow_under_a_query_with_state(site):
    site.run(EVENTS)
    folder, grown = EVENTS.replace(", PARTITIONS=1", "") + COPY + TOTALS, {f"{site.prefix}in": 2}
    table = "CREATE TABLE @counts AS SELECT k, COUNT(*) FROM @events GROUP BY k;"
    site.apply(folder + table)
    site.run("PAUSE @totals")

    assert "cannot gain partitions, because CTAS_@COUNTS" in site.problems(folder + table, topics=grown)
    plan = site.plan(folder, topics=grown)
    assert not plan.problems
    assert "has the state PAUSED" in plan.notes[0]


def test_an_export_notes_a_view_whose_columns_were_sampled(site):
    site.run(EVENTS + ROWS + TOTALS + "CREATE VIEW @direct AS SELECT n FROM `@in`")

    (note,) = site.connection.backend.export_folder().notes
    assert site.general(note).startswith("view @direct infers its columns")


def test_a_changed_insert_never_runs_in_addition_to_its_predecessor(site):
    folder = EVENTS + EVENTS.replace("@", "@merged_")
    insert = "INSERT INTO @merged_events SELECT * FROM @events"
    site.apply(folder + insert)

    assert site.apply(folder + insert.upper()) == site.apply(site.export()) == []
    assert "written twice" in site.problems(f"{folder}{insert} WHERE n > 1", prune=False)
    assert len(site.apply("")) == 3


def test_statements_are_checked_against_future_topics_and_schemas(new_site, broker):
    schema = Schema(json.dumps({"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}))
    folder = """CREATE STREAM @again WITH (KAFKA_TOPIC='@COPY', VALUE_FORMAT='AVRO');
        CREATE STREAM @events WITH (KAFKA_TOPIC='@in', VALUE_FORMAT='AVRO');
        CREATE TABLE @t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='@cdc', PARTITIONS=1, FORMAT='AVRO', ENVELOPE='DEBEZIUM');
        CREATE MATERIALIZED VIEW @direct AS SELECT SUM(n) AS total FROM `@in`;"""
    with RegistryServer(broker.bootstrap) as registry, httpx.Client(base_url=registry.url, trust_env=False) as http:
        site = new_site({"ksql.schema.registry.url": registry.url}, has_server=True)
        future = {"topics": {f"{site.prefix}in": 1}, "schemas": {f"{site.prefix}in-value": schema}}
        assert "a.sql:4" in site.problems(folder.replace("SUM(n)", "SUM(m)") + COPY, **future)
        assert "does not exist in the Schema Registry" in site.problems(folder + COPY, topics=future["topics"])
        plan = site.plan(folder + COPY, **future)
        assert (plan.problems, http.get("/subjects").json()) == ([], [])

        site.run(EVENTS + "DROP STREAM @events")
        http.post(f"/subjects/{site.prefix}in-value/versions", json=schema.as_json()).raise_for_status()
        for change in plan.changes:
            change.run()

        assert site.apply(folder + COPY) == site.apply(site.export()) == []
        assert sorted(map(site.general, http.get("/subjects").json())) == ["@COPY-value", "@in-value"]


def test_an_export_follows_alter_rename_and_dropped_types(site, new_site):
    site.run(f"CREATE TYPE @number AS INT; {EVENTS.replace('INT', '@number')} DROP TYPE @number; ALTER STREAM @events ADD COLUMN m INT;")
    site.run("CREATE MATERIALIZED VIEW @old (k, c) AS SELECT k, COUNT(*) FROM @events GROUP BY k; SET 'ksql.dialect' = 'standard';")
    site.run("""CREATE VIEW @plain AS SELECT k || '!' AS "Loud", c::text FROM @old; CREATE INDEX by_c ON @old (c);""")
    site.run("""CREATE MATERIALIZED VIEW @reader AS SELECT * FROM @old; ALTER MATERIALIZED VIEW @old RENAME TO @new;""")
    files, other = site.export(), new_site()

    assert "CREATE VIEW @plain AS" in site.general("".join(files.values()))
    assert site.apply(files) == []
    other.run(EVENTS + "DROP STREAM @events")
    other.apply(files)
    assert sorted(other.export().values()) == sorted(files.values())


@pytest.mark.parametrize("number", range(PAIRS))
def test_applying_a_then_b_equals_b_alone_or_is_rejected(new_site, number):
    print("seed", seed := random_seed())
    rng, both, alone = random.Random(f"{seed}/{number}"), new_site(), new_site()
    first, second = (sql_folder(rng, "@", ["@in"]) for _ in range(2))
    for one in (both, alone):
        one.run(EVENTS + ROWS + "DROP STREAM @events")
    both.apply(first)
    if (plan := both.plan(second)).problems:
        print("rejected:", both.problems(second))
        alone.apply(both.export())
    else:
        for change in plan.changes[: rng.randint(0, len(plan.changes))]:
            change.run()
        both.apply(second)
        alone.apply(second)

    assert both.contents() == alone.contents()
    assert both.apply(both.export()) == []


def test_existing_definitions_keep_their_dialect_and_encoding(new_site):
    site = new_site({"ksql.dialect": None})
    moments = "CREATE TYPE @moment AS TIMESTAMP;\n"
    counts = "CREATE TABLE @counts AS SELECT k, COUNT(*) AS n FROM @events GROUP BY k;\n"
    halves = "CREATE MATERIALIZED VIEW @halves AS SELECT k, CAST(SUM(n) * 0.5 AS INT) AS half FROM @events GROUP BY k;\n"
    site.run(f"SET 'ksql.dialect' = 'ksqldb'; {moments}{EVENTS}{counts}{halves}{ROWS} UNSET 'ksql.dialect';")
    site.run(TOTALS.replace(" AS SELECT", " WITH (ENCODING = 'KSQLDB') AS SELECT"))
    folder = moments + EVENTS + counts + halves + TOTALS
    assert site.apply(folder) == []

    edited = folder.replace("0.5", "0.9") + halves.replace("@halves", "@rounded")
    assert site.apply(edited) == ["update @halves", "create @rounded"]
    assert sorted(site.run("SELECT * FROM @halves")) == [("a", 2), ("b", 4)]
    assert sorted(site.run("SELECT * FROM @rounded")) == [("a", 2), ("b", 3)]
    # Only the standard dialect can parse this.
    assert "a.sql:4" in site.problems(edited.replace("SUM(n) * 0.9", "SUM(n) * $$0.9$$::numeric"))

    exported = {name.split("_")[-1]: text for name, text in site.export().items()}
    assert exported["counts.sql"].startswith("SET 'ksql.dialect' = 'ksqldb';\nCREATE")
    assert "ENCODING='KSQLDB'" in exported["totals.sql"].replace(" ", "")
    assert "SET" not in exported["rounded.sql"]
    assert "ENCODING" not in exported["rounded.sql"]
