"""A persistent query that reads its own output is accepted, as in ksqlDB, with a warning."""

from odradek.sql import connect
from tests.support.sql_server import sql_server


def test_statement_that_closes_a_loop_warns_and_its_query_survives_a_restart(broker, service, tmp_path):
    def warns(statement):
        return any("feedback loop" in warning for warning in sql.execute(statement).warnings)

    topics = {name: broker.create_topic() for name in "abc"}
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        for name, topic in (topics | {"same_as_a": topics["a"]}).items():
            sql.execute(f"CREATE STREAM {name} (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")

        assert warns("INSERT INTO a WITH (QUERY_ID='countdown') SELECT n - 1 AS n FROM a WHERE n > 0")
        assert warns("INSERT INTO same_as_a SELECT * FROM a WHERE n < 0")
        assert not warns("INSERT INTO b SELECT * FROM a")
        assert not warns("INSERT INTO c SELECT * FROM b")
        assert warns("INSERT INTO a SELECT * FROM c WHERE n < 0")
        assert warns(f"CREATE STREAM d WITH (KAFKA_TOPIC='{topics['c']}') AS SELECT * FROM c WHERE n < 0")

    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute("INSERT INTO a VALUES (2)")
        assert sql.execute("SELECT n FROM a EMIT CHANGES LIMIT 3").fetchall() == [(2,), (1,), (0,)]
