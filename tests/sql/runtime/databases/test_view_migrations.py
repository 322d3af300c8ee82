"""Views over a source with a scripted connector: their consistency, and their replacement after a migration."""

# ruff: noqa: F811
import asyncio
import json

import pytest

from odradek.changes.catalog import TableIdentity
from odradek.sql import SqlError
from odradek.sql.runtime.ddl import commands, view_commands
from odradek.sql.serving.rest import application
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import COLUMNS, platform, shop  # noqa: F401
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(300)

PARTIAL = "can show part of a database transaction: "
# Whether a statement can see these relations at different commits.
JOINED = {
    ("@.orders", "@_direct"): False,
    ("@_codes", "@_with_topic"): False,
    ("@.orders", "@_with_topic"): True,
    ("@_with_view", "@_with_topic"): True,
}
# A read waits this long for a view that is being planned again.
PATIENT = "WITH (STALENESS_LIMIT = '4 MINUTES')"


def migrate(shop, **columns):
    shop.publish(table(shop.name, "orders", COLUMNS | columns))
    shop.columns("SELECT * FROM @.orders")


def key_type(shop, view):
    return next(row[1] for row in shop.run(f"DESCRIBE {view}") if row[0] == "id")


def identified(shop, name="orders", table_id="1", **columns):
    """Each column has its Avro type and its id. The first one is the key."""
    identity = TableIdentity(table_id, {column: str(number) for column, (_, number) in columns.items()})
    return table(shop.name, name, {column: kind for column, (kind, _) in columns.items()}, key=tuple(columns)[:1], identity=identity)


def declare(shop, *tables):
    shop.publish(*tables)
    shop.columns(f"SELECT * FROM @.{tables[-1].name}")


def replans(shop):
    stored = map(json.loads, shop.commands())
    return [command["replanned"] for command in stored if shop.name.upper() in (command.get("replanned") or "")]


def read_columns(shop, view):
    """By table, the columns that the view's plan reads."""
    query = shop.catalog().materializing(f"{shop.name}_{view}".upper())
    return {name.partition(".")[2]: {column.name for column in query.plan.used_columns(name)} for name in query.sources}


def test_views_follow_a_key_that_became_bigint_with_one_command_each(shop):
    statement = "CREATE OR REPLACE MATERIALIZED VIEW @_open WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders"
    shop.create()
    shop.run(f"{statement}; CREATE MATERIALIZED VIEW @_avro WITH (FORMAT = 'AVRO') AS SELECT id, cents FROM @_open")
    migrate(shop, note="long")
    assert "unchanged" in shop.run(statement).message

    migrate(shop, id="long")
    shop.run("REFRESH MATERIALIZED VIEW @_avro")

    assert (key_type(shop, "@_open"), key_type(shop, "@_avro")) == ("BIGINT (key)", "BIGINT (key)")
    assert "unchanged" in shop.run(statement).message
    assert len(replans(shop)) == 2


def test_view_whose_records_would_move_between_partitions_fails_until_it_is_replaced(shop):
    statement = "CREATE OR REPLACE MATERIALIZED VIEW @_open WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders"
    shop.create(clauses=PATIENT)
    shop.run(statement)
    migrate(shop, id="string")

    with pytest.raises(SqlError, match=r"cannot be planned again: A replacement cannot change the key.* Run CREATE OR REPLACE"):
        shop.run("SELECT * FROM @_open")
    assert "moves from the topic" in " ".join(shop.run(statement).warnings)
    shop.run("REFRESH MATERIALIZED VIEW @_open")
    assert (key_type(shop, "@_open"), list(shop.run("SELECT * FROM @_open"))) == ("STRING (key)", [])


def test_view_created_before_its_source_had_identities_follows_a_swap_and_a_renamed_table(shop):
    statement = "CREATE OR REPLACE MATERIALIZED VIEW @_open AS SELECT id, cents FROM @.orders"
    shop.worker.tables[shop.name] = [table(shop.name, "orders", {"id": "int", "cents": "long", "tax": "long"})]
    shop.create(clauses=PATIENT)
    shop.run(statement)
    declare(shop, identified(shop, id=("int", 1), cents=("long", 2), tax=("long", 3)))
    swapped = {"id": ("int", 1), "tax": ("long", 2), "cents": ("long", 3)}
    declare(shop, identified(shop, **swapped))
    assert (shop.columns("SELECT * FROM @_open"), read_columns(shop, "open")) == (["id", "cents"], {"ORDERS": {"ID", "TAX"}})

    declare(shop, identified(shop, table_id="2", **swapped), identified(shop, "archive", **swapped))
    assert (shop.columns("SELECT * FROM @_open"), read_columns(shop, "open")) == (["id", "cents"], {"ARCHIVE": {"ID", "TAX"}})
    exported = "".join(shop.sql.backend.export_folder().files.values())
    assert "TAX AS CENTS" in exported
    assert "ARCHIVE" in exported

    # As in PostgreSQL, the statement means the present names.
    shop.run(f"{statement}; REFRESH MATERIALIZED VIEW @_open")
    assert read_columns(shop, "open") == {"ORDERS": {"ID", "CENTS"}}


def omit_identity_marks(patch):
    new_plan, create_plain_view = view_commands._new_plan, commands.create_plain_view

    def unmarked_plan(*arguments):
        return {name: value for name, value in new_plan(*arguments).items() if name != "binds_identities"}

    def unmarked_view(statement, catalog, facts):
        create_plain_view(statement, catalog, facts)
        facts.recorded.pop("plan/binds-identities", None)
        return create_plain_view(statement, catalog, facts)

    patch.setattr(view_commands, "_new_plan", unmarked_plan)
    patch.setattr(commands, "create_plain_view", unmarked_view)


def test_views_of_an_earlier_release_keep_following_names(shop, monkeypatch):
    shop.worker.tables[shop.name] = [identified(shop, id=("int", 1), cents=("int", 2), exact=("int", 3))]
    shop.create(clauses=PATIENT)
    with monkeypatch.context() as patch:
        omit_identity_marks(patch)
        shop.run("CREATE MATERIALIZED VIEW @_open AS SELECT id, cents FROM @.orders; CREATE VIEW @_plain AS SELECT cents FROM @.orders")
    shop.run("CREATE VIEW @_bound AS SELECT cents FROM @.orders")

    def plain_views_reading(column):
        views = shop.catalog().plain_views.values()
        return [view.name.rpartition("_")[2] for view in views if view.name.startswith(shop.name.upper()) and column in view.definition]

    declare(shop, identified(shop, id=("int", 1), former=("int", 2), exact=("int", 3)))
    with pytest.raises(SqlError, match=r"cents .* was dropped or renamed"):
        shop.run("SELECT * FROM @_open")
    declare(shop, identified(shop, id=("int", 1), former=("int", 2), cents=("long", 3)))
    shop.run("REFRESH MATERIALIZED VIEW @_open")
    assert (read_columns(shop, "open"), plain_views_reading("FORMER")) == ({"ORDERS": {"ID", "CENTS"}}, ["BOUND"])
    assert len(replans(shop)) == 1

    declare(shop, identified(shop, id=("int", 1), cents=("long", 4), former=("long", 3)))
    assert (shop.columns("SELECT * FROM @_open"), read_columns(shop, "open")) == (["id", "cents"], {"ORDERS": {"ID", "CENTS"}})


def test_paused_view_is_planned_again_when_it_resumes(shop):
    shop.create(clauses=PATIENT)
    shop.run("CREATE MATERIALIZED VIEW @_total AS SELECT sum(cents) AS total FROM @.orders")
    shop.run("REFRESH MATERIALIZED VIEW @_total; PAUSE @_total")
    migrate(shop, cents="double")
    with pytest.raises(SqlError, match="It is planned again when it runs"):
        shop.run("SELECT * FROM @_total")
    assert replans(shop) == []

    assert list(shop.run("RESUME @_total; SELECT * FROM @_total")) == [(None,)]


def test_view_is_not_planned_again_while_a_server_of_an_earlier_release_runs_it(shop, monkeypatch):
    shop.create()
    shop.run("CREATE MATERIALIZED VIEW @_open WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders; REFRESH MATERIALIZED VIEW @_open")
    for server in shop.servers:
        wait_until(
            lambda server=server: asyncio.run_coroutine_threadsafe(
                server.engine.queries.other_servers(), server.engine.services.loop
            ).result()
        )
    with monkeypatch.context() as patch:
        patch.setattr(application, "LATEST_RECORD_VERSION", 7)
        migrate(shop, id="long")
        wait_until(lambda: "has to be upgraded first" in str(shop.run("SHOW VIEWS").entity))
        assert replans(shop) == []

    shop.run("REFRESH MATERIALIZED VIEW @_open")
    assert key_type(shop, "@_open") == "BIGINT (key)"


def test_view_that_can_show_part_of_a_transaction_warns_at_its_creation(shop):
    shop.create()
    shop.run("CREATE TABLE @_codes (id int PRIMARY KEY, code text) WITH (KAFKA_TOPIC = '@_codes', FORMAT = 'JSON', PARTITIONS = 1)")
    views = {
        "direct": "AS SELECT id, cents FROM @.orders",
        "stacked": "AS SELECT sum(cents) FROM @_direct",
        "stated": "WITH (CONSISTENCY = 'EVENTUAL') AS SELECT id, cents FROM @.orders",
        "wide": "WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders",
        "with_topic": "AS SELECT id FROM @.orders JOIN @_codes USING (id)",
        "with_view": "AS SELECT id FROM @_direct JOIN @_with_topic USING (id)",
    }

    warnings = [" ".join(shop.run(f"CREATE MATERIALIZED VIEW @_{name} {text}").warnings) for name, text in views.items()]

    assert [text.partition(PARTIAL)[2][:13] for text in warnings] == ["", "", "", "", "it reads shop", "it reads the "]
    assert [row["CONSISTENCY"] for row in shop.run("SHOW VIEWS EXTENDED").dicts()] == ["TRANSACTION"] * 4 + ["EVENTUAL"] * 2
    shop.run("SET 'ksql.query.allow.mixed.commits' = 'true'")
    for (left, right), can_differ in JOINED.items():
        with shop.run(f"SELECT id FROM {left} JOIN {right} USING (id)") as result:
            assert (list(result), "different commits of a database" in " ".join(result.warnings)) == ([], can_differ), (left, right)
    shop.run("DROP TABLE @_codes CASCADE")
